use super::*;
use messages::{Micros, Wall, router};

/// A machine whose deadline is immediately due `left` times in a row.
#[derive(Serialize, Deserialize)]
struct Spinner {
    left: u32,
}

impl Machine for Spinner {
    type Input = router::Input;

    fn handle(&mut self, _: Now, _: router::Input, _: &mut Outbox) -> Result<(), Failure> {
        Ok(())
    }

    fn signal(&mut self, _: Now, _: Signal, _: &mut Outbox) -> Result<(), Failure> {
        Ok(())
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::at((self.left > 0).then_some(Mono(1)), "spin")
    }

    fn on_deadline(&mut self, _: Now, _: &mut Outbox) -> Result<(), Failure> {
        self.left -= 1;
        Ok(())
    }

    fn view(&self) -> View {
        View::default()
    }

    fn invariants(&self) {}
}

/// Runs `steps` deadline steps one microsecond apart, and returns the last result.
fn spin(machine: &mut Erased<Spinner>, steps: u32) -> Result<(), Failure> {
    let mut out = Outbox::new();
    let mut now = Now {
        mono: Mono(1),
        wall: Wall(0),
    };
    for _ in 1..steps {
        machine.step(now, StepInput::Deadline, &mut out).unwrap();
        now.mono = now.mono + Micros(1);
    }
    machine.step(now, StepInput::Deadline, &mut out)
}

#[test]
fn allows_bulk_work_but_fails_spinning_machine() {
    let mut bulk = Erased::new(Spinner {
        left: AT_ONCE_MAX + 1,
    });
    assert_eq!(spin(&mut bulk, AT_ONCE_MAX + 1), Ok(()));
    let mut spinner = Erased::new(Spinner { left: u32::MAX });
    let Err(Failure(why)) = spin(&mut spinner, AT_ONCE_MAX + 1) else {
        panic!("a machine spins for ever");
    };
    assert_eq!(
        why,
        "the deadline \"spin\" was due at once 10000 times in a row"
    );
}

#[test]
fn other_input_resets_spin_counter() {
    let mut machine = Erased::new(Spinner { left: u32::MAX });
    let mut out = Outbox::new();
    let now = Now {
        mono: Mono(1),
        wall: Wall(0),
    };
    let started = Signal::Started(crate::Incarnation { boot: 1, n: 1 });
    for _ in 0..3 {
        spin(&mut machine, AT_ONCE_MAX).unwrap();
        let input = StepInput::Signal(started.clone());
        machine.step(now, input, &mut out).unwrap();
    }
}

/// Follows the observer, and has no code for restarts.
#[derive(serde::Serialize, serde::Deserialize)]
struct Subscriber;

const SUBSCRIBE: Message = Message::Observer(messages::observer::Input::Monitor);

impl Machine for Subscriber {
    type Input = messages::observer::Input;

    fn handle(&mut self, _: Now, _: Self::Input, _: &mut Outbox) -> Result<(), Failure> {
        Ok(())
    }

    fn signal(&mut self, _: Now, _: Signal, _: &mut Outbox) -> Result<(), Failure> {
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        who == Address::Observer
    }

    fn resync(&mut self, _: Now, _: Address, out: &mut Outbox) {
        out.tell(SUBSCRIBE);
    }

    fn deadline(&self) -> Option<Deadline> {
        None
    }

    fn on_deadline(&mut self, _: Now, _: &mut Outbox) -> Result<(), Failure> {
        Ok(())
    }

    fn view(&self) -> View {
        View::default()
    }

    fn invariants(&self) {}
}

#[test]
fn resyncs_followed_actors_even_from_a_restored_state() {
    use crate::{Effect, ReturnReason};
    let step = |machine: &mut Erased<Subscriber>, mono, input| {
        let (now, mut out) = (
            Now {
                mono,
                wall: Wall(0),
            },
            Outbox::new(),
        );
        machine.step(now, input, &mut out).unwrap();
        out.effects().to_vec()
    };
    let resync = [Effect::Watch(Address::Observer), Effect::Tell(SUBSCRIBE)];
    let mut machine = Erased::new(Subscriber);
    let crash = |who| StepInput::Signal(Signal::down(who, Exit::Killed));
    assert_eq!(step(&mut machine, Mono(1), crash(Address::Store)), []);
    assert_eq!(
        step(&mut machine, Mono(1), crash(Address::Observer)),
        resync
    );
    for signal in [
        Signal::down(Address::Observer, Exit::NoActor),
        Signal::returned(SUBSCRIBE, ReturnReason::Busy),
    ] {
        assert_eq!(step(&mut machine, Mono(1), StepInput::Signal(signal)), []);
        let mut restored = Erased::new(Subscriber);
        restored.restore(&machine.save()).unwrap();
        machine = restored;
        let due = machine.deadline().unwrap().at;
        assert_eq!(step(&mut machine, due, StepInput::Deadline), resync);
        assert_eq!(machine.deadline(), None);
    }
}
