//! Crash injection at every step of a chat move, and randomised runs mixing all operations.

use super::User;
use super::chats::{CHAT, Home};
use crate::apps::chat_disk::Disk;
use crate::apps::chat_disk::FolderChange::{BackUp, Cut, Empty, Lose, Restore};
use crate::tests::met;
use crate::{Mesh, millis, secs};
use actor::{Actor, Context, Name, Outcome, Registration, Sender};
use chats::store::{Done, Fault, Operation};
use chats::{Answer, CHATS, ChatId, Chats, Error, Location, Request};
use kernel::Entropy;
use messages::Address;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

#[test]
fn crash_during_move_never_loses_or_duplicates_chat() {
    let text = "a chat of several chunks";
    for (victim, is_node) in [(0, true), (1, true), (0, false), (1, false)] {
        let mut crashes = 0;
        for effects in 0.. {
            let mut home = Home::of(Mesh::seed(effects).nodes(2).untraced(), 2);
            home.say(0, CHAT, text);
            home.settle();
            let chats = Address::App(CHATS.untyped());
            match is_node {
                true => home.mesh.kill_after_effects(victim, effects),
                false => home
                    .mesh
                    .kill_actor_after_effects(victim, effects, Some(chats)),
            }
            home.try_ask(1, Request::Pull(vec![CHAT]));
            home.mesh
                .run_until(millis(500), |it| it.actor(victim, CHATS).is_none());
            let has_crashed =
                home.mesh.actor(victim, CHATS).is_none() || !home.mesh.crashes().is_empty();
            home.mesh.disarm();
            assert!(
                home.texts(0).len() + home.texts(1).len() > 0,
                "{victim} {effects}"
            );
            home.mesh.start(victim);
            home.heal();
            assert_eq!(
                [home.texts(0), home.texts(1)].concat(),
                [text],
                "{victim} {effects}"
            );
            if !has_crashed && effects > 10 {
                assert_eq!(home.texts(1), [text]);
                break;
            }
            crashes += 1;
        }
        assert!(crashes > 20, "only {crashes} steps");
    }
}

/// A driver that takes 40 s to read a whole chat.
#[derive(Serialize, Deserialize)]
struct SlowDisk {
    #[serde(skip)]
    disk: Disk,
}

impl Actor for SlowDisk {
    type Message = Operation;
    type Reply = Result<Done, Fault>;
    type Tag = (Sender<Self::Reply>, Operation);

    fn handle(
        &mut self,
        ctx: &mut Context<Self>,
        from: Sender<Self::Reply>,
        operation: Operation,
    ) -> Outcome {
        if matches!(operation, Operation::Offer(..) | Operation::ReadBack(..)) {
            ctx.after(Duration::from_secs(40), (from, operation))?;
            return Ok(());
        }
        self.on_timer(ctx, (from, operation))
    }

    fn on_timer(&mut self, ctx: &mut Context<Self>, (from, operation): Self::Tag) -> Outcome {
        Ok(ctx.reply(&from, &self.disk.files().operate(operation))?)
    }
}

#[test]
fn move_tolerates_slow_disks_and_fails_fast_on_crash() {
    let disks = vec![Disk::default(), Disk::default()];
    let mut builder = (Mesh::seed(1).nodes(2))
        .actor(0..2, Chats::registration())
        .actor(0..2, User::<Chats>::registration());
    for (node, disk) in disks.iter().cloned().enumerate() {
        let new = move || SlowDisk { disk: disk.clone() };
        let slow = Registration::new(Name::new("chats.driver"), new);
        builder = builder.actor([node], slow.in_all_networks());
    }
    let mesh = met(builder);
    let mut home = Home { mesh, disks };
    home.link(0, 1);
    home.say(0, CHAT, "long");
    home.settle();
    assert_eq!(home.error(1, Request::Pull(vec![CHAT])), None);
    home.mesh.run_for(secs(100));
    assert_eq!([home.texts(0), home.texts(1)], [vec![], vec!["long"]]);

    let Ok(Answer::Started(job)) = home.ask(0, Request::Open(CHAT)) else {
        panic!()
    };
    home.mesh.kill(1);
    home.mesh.run_for(secs(20));
    let Ok(Answer::Progress(progress)) = home.ask(0, Request::Progress(job)) else {
        panic!()
    };
    assert_eq!(progress.error, Some(Error::SourceOffline));
}

struct Run {
    home: Home,
    entropy: Entropy,
    said: BTreeSet<String>,
    deleted: BTreeSet<ChatId>,
    /// Messages that were in a chat, on any disk, when it was deleted.
    at_risk: BTreeSet<String>,
}

const COMPUTERS: usize = 3;

impl Run {
    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.entropy.number() % end as u64).unwrap()
    }

    fn change_folder(&mut self) {
        let node = self.below(COMPUTERS);
        let first = self.home.disks[node]
            .files()
            .saved()
            .keys()
            .next()
            .map_or(0, |id| id.0);
        let change = [
            BackUp,
            BackUp,
            Restore,
            Lose(first),
            Empty(first),
            Cut(first),
        ][self.below(6)];
        let disks = &self.home.disks;
        let is_stored = |text: &String| disks.iter().any(|it| it.files().has(text));
        let before = Vec::from_iter(self.said.iter().filter(|it| is_stored(it)).cloned());
        self.at_risk.extend(disks[node].files().change(change));
        self.at_risk
            .extend(before.into_iter().filter(|it| !is_stored(it)));
    }

    fn step(&mut self, step: usize) {
        let (node, other) = (self.below(COMPUTERS), self.below(COMPUTERS));
        let files = self
            .home
            .disks
            .iter()
            .flat_map(|it| it.files().saved().into_keys());
        let ids = Vec::from_iter(files.chain([ChatId(step as u64)]));
        let (id, choice) = (ids[self.below(ids.len())], self.below(16));
        let (effects, wait) = (self.below(40) as u64, [0, 20, 300, 25_000][self.below(4)]);
        let home = &mut self.home;
        let is_here =
            home.disks[node].files().saved().contains_key(&id) || id == ChatId(step as u64);
        match choice {
            0..6 if is_here => {
                let location = home.try_ask(node, Request::Locate(id));
                let is_there =
                    home.disks[node].files().saved().contains_key(&id) || id == ChatId(step as u64);
                if is_there && location == Some(Ok(Answer::Location(Location::Here))) {
                    let (text, after) =
                        (format!("m{step}"), if choice == 0 { 1 } else { usize::MAX });
                    self.said
                        .extend(home.write(node, id, after, &text).then_some(text));
                }
            }
            0..8 => drop(home.try_ask(node, Request::Pull(vec![id]))),
            8 => drop(home.try_ask(node, Request::Move(ids, home.mesh.id(other)))),
            9 => drop(home.try_ask(node, Request::Copies(effects % 2 == 0))),
            10 if is_here && effects % 2 == 0 => {
                let all = home.disks.iter().flat_map(|it| it.files().texts_of(id));
                self.at_risk.extend(all.map(|(_, it)| it));
                if home.try_ask(node, Request::Delete(id)) == Some(Ok(Answer::Done)) {
                    self.deleted.insert(id);
                }
            }
            11 if node != other => home.mesh.cut(&[node], &[other]),
            12 => home.mesh.kill_after_effects(node, effects),
            13 => home.mesh.kill_actor_after_effects(
                node,
                effects,
                Some(Address::App(CHATS.untyped())),
            ),
            _ => {
                home.mesh.heal();
                (0..COMPUTERS).for_each(|it| home.mesh.start(it));
            }
        }
        home.mesh.run_for(millis(wait));
    }
}

#[test]
fn converges_without_message_loss_under_random_faults() {
    for seed in 0..80 {
        let mut run = Run {
            home: Home::new(seed, COMPUTERS),
            entropy: Entropy::from_number(seed),
            said: BTreeSet::new(),
            deleted: BTreeSet::new(),
            at_risk: BTreeSet::new(),
        };
        for step in 0..60 {
            run.step(step);
            if seed >= 40 && step % 4 == 0 {
                run.change_folder();
            }
        }
        let home = &mut run.home;
        home.mesh.disarm();
        (0..COMPUTERS).for_each(|it| home.mesh.start(it));
        home.heal();
        home.ask(0, Request::Copies(true)).unwrap();
        home.mesh.run_for(secs(100));
        let files = home.disks[0].files().saved();
        for node in 1..COMPUTERS {
            assert_eq!(home.texts(node), home.texts(0), "seed {seed}");
            let own = home.disks[node].files().saved();
            assert!(
                files.iter().all(|(id, it)| own[id].head.tip == it.head.tip),
                "seed {seed}"
            );
        }
        let kept = BTreeSet::from_iter(
            files
                .values()
                .flat_map(|it| it.texts().map(|(_, it)| it.to_owned())),
        );
        let lost = run
            .said
            .iter()
            .filter(|it| !kept.contains(*it) && !run.at_risk.contains(*it));
        assert_eq!(Vec::from_iter(lost), [""; 0], "seed {seed}");
        assert!(
            run.deleted.iter().all(|id| !files.contains_key(id)),
            "seed {seed}"
        );
        home.ask(0, Request::Copies(false)).unwrap();
        home.heal();
        let copies = (0..COMPUTERS).flat_map(|it| home.disks[it].files().saved());
        assert_eq!(copies.count(), files.len(), "seed {seed}");
        assert_eq!(home.texts(COMPUTERS), [""; 0]);
        assert_eq!(home.mesh.violations(), [], "seed {seed}");
    }
}
