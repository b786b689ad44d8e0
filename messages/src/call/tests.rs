use super::*;

#[test]
fn call_round_trips() {
    let call = Call {
        network: NetworkId([1; 32]),
        from: NodeId([2; 32]),
        to: NodeId([3; 32]),
        attempt: Attempt {
            boot: u64::MAX,
            n: u64::MAX,
        },
        answers: true,
        addrs: List::truncated([SocketAddr::from(([192, 0, 2, 1], 7337)); 20]),
        introduction: None,
    };
    assert_eq!(call.addrs.len(), ADDRS_MAX);
    let text = call.to_string();
    assert_eq!(Call::parse(&text), Some(call));
    // NIP-44 allows up to 64 KiB.
    assert!(text.len() < 1_024, "{}", text.len());
}

#[test]
fn rejects_non_call_text() {
    let pass = crate::Pass::default().to_string();
    for text in ["", "hello", "{\"v\":1}", &pass, &pass.to_uppercase()] {
        assert_eq!(Call::parse(text), None, "{text}");
    }
}
