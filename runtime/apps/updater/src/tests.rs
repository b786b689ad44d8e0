//! The simulator tests the actor's behaviour.

use crate::{Answer, Message, Updater, Verdict};
use actor::runtime::encode;
use actor::{Actor, Data};

fn hex(value: &impl Data) -> String {
    let bytes = encode(Updater::VERSION, value).unwrap().0;
    String::from_iter(bytes.iter().map(|it| format!("{it:02x}")))
}

/// Later versions must read these bytes.
#[test]
fn messages_between_members_keep_their_encoding() {
    let all = [
        hex(&Message::Turn([7].into())),
        hex(&Answer::Turn(Verdict::Wait)),
        hex(&Answer::Turn(Verdict::Proceed)),
        hex(&Answer::Turn(Verdict::Unrelated)),
        hex(&Answer::Turn(Verdict::Failed("1".to_owned()))),
    ];
    let golden = [
        "6c169e40da0a34a7000107",
        "e3ab924760480fe30000",
        "d265dc4323057cb40001",
        "a0d75f1d52136af10002",
        "9e14ae5cf42d90d700030131",
    ];
    assert_eq!(all, golden);
}
