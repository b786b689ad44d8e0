//! Which arguments of a command are settings.

use super::of_serve;

fn flags(line: &str) -> String {
    of_serve(line.split(' ').map(str::to_owned)).join(" ")
}

#[test]
fn settings_are_named_and_neither_tickets_nor_secrets() {
    assert_eq!(flags("mesh-node serve"), "");
    assert_eq!(
        flags("mesh-node --home serve serve --context 4096 --join abc --api=127.0.0.1:1"),
        "--context 4096 --api=127.0.0.1:1"
    );
    assert_eq!(
        flags("mesh-node serve --home=x --json --join=abc --model a#b.gguf --relay https://r/#key"),
        "--model a#b.gguf --relay https://r/"
    );
    assert_eq!(
        flags("mesh-node serve --relay r.example.org#key --relay=r#key --relay"),
        "--relay r.example.org --relay=r --relay "
    );
}

#[test]
fn restart_keeps_every_flag_except_those_that_join() {
    let given = "--home h serve --join a --model m --join=b --join-file c --join-file=d --mdns";
    let kept = super::for_restart(given.split(' ').map(Into::into));
    assert_eq!(kept.join(" ".as_ref()), "--home h serve --model m --mdns");
}
