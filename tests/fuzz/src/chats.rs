//! A chat's log, as a damaged disk or a linked computer gives it.

use chat_store::Chat;

pub(crate) fn run(bytes: &[u8]) -> bool {
    let Some(chat) = Chat::parse(bytes) else {
        return false;
    };
    let (ids, others) = (chat.ids(), chat.others());
    assert_eq!(ids.len(), chat.turns().len());
    for (id, ..) in &others {
        assert!(!ids.contains(id), "a message is shown twice");
        assert_eq!(chat.branch(Some(*id)).last().map(|it| it.0), Some(*id));
    }
    let _ = (chat.system(), chat.texts().count());
    true
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let released = r#"{"title":"Tea","updated":1,"system":"Be brief."}
{"role":"user","content":"Tea?"}
{"role":"assistant","content":"Yes.","by":"tower","notes":{"model":"m"}}"#;
    let ids = Chat::parse(released.as_bytes()).expect("a log").ids();
    let [first, second] = [0, 1].map(|at| serde_json::json!(ids[at]));
    let branched = format!(
        r#"{released}
{{"role":"assistant","content":"No.","id":{second},"parent":{first}}}
{{"title":"Tea","is_renamed":true,"updated":2,"tip":{second},"prompt":{first},"settings":{{}}}}"#
    );
    vec![released.into(), branched.into()]
}
