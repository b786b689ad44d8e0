use super::*;
use data_encoding::HEXLOWER;

fn id() -> NodeId {
    NodeId(std::array::from_fn(|at| {
        u8::try_from(at * 7 + 1).unwrap_or(255)
    }))
}

fn hex_of(id: NodeId) -> String {
    HEXLOWER.encode(&id.0)
}

#[test]
fn parses_all_formats_case_insensitively() {
    let printed = id().to_string();
    assert_eq!(printed.len(), 57);
    assert_eq!(printed, printed.to_lowercase());
    for form in [printed.as_str(), &printed[..52], hex_of(id()).as_str()] {
        assert_eq!(form.parse(), Ok(id()), "{form}");
        assert_eq!(form.to_uppercase().parse(), Ok(id()), "{form}");
        assert_eq!(format!(" {form}\n").parse(), Ok(id()), "{form}");
    }
}

#[test]
fn extreme_ids_print_and_parse() {
    for id in [NodeId([0; 32]), NodeId([255; 32])] {
        assert_eq!(id.to_string().parse(), Ok(id));
    }
}

#[test]
fn display_format_is_stable() {
    let printed = NodeId([0; 32]).to_string();
    assert_eq!(printed[..52], "a".repeat(52));
    assert_eq!(&printed[52..], "x4vsf");
}

#[test]
fn checksum_detects_typos() {
    let printed = id().to_string();
    for at in 0..printed.len() {
        for other in "abcdefghijklmnopqrstuvwxyz234567018=é".chars() {
            let mut damaged = printed.clone();
            damaged.replace_range(at..=at, &other.to_string());
            if damaged != printed {
                assert!(damaged.parse::<NodeId>().is_err(), "{at} {other}");
            }
        }
    }
}

#[test]
fn rejects_invalid_lengths() {
    let long = id().to_string() + &hex_of(id());
    for len in (0..=long.len()).filter(|len| ![52, 57, 64].contains(len)) {
        assert_eq!(long[..len].parse::<NodeId>(), Err(IdError::Shape), "{len}");
    }
}

#[test]
fn rejects_invalid_characters() {
    let bad = |text: String| assert_eq!(text.parse::<NodeId>(), Err(IdError::Checksum), "{text}");
    bad("0".repeat(52));
    bad("g".repeat(64));
    bad("+1".repeat(32));
    bad("é".repeat(26));
    bad("é".repeat(32));
    // The last character has four padding bits, which must be zero.
    bad("a".repeat(51) + "b");
}

#[test]
fn formats_full_short_and_debug_ids() {
    let (node, network) = (id(), NetworkId(id().0));
    assert_eq!(node.to_string(), network.to_string());
    assert!(node.to_string().starts_with(&node.short()));
    assert_eq!(format!("{node:?}"), format!("NodeId({})", node.short()));
    assert_eq!(RequestId { boot: 3, n: 14 }.to_string(), "3-14");
}

#[test]
fn span_id_packs_low_32_bits() {
    for (boot, n, span) in [
        (3, 14, 0x3_0000_000e),
        (1 << 32 | 5, 7 << 32 | 6, 0x5_0000_0006),
        (u64::MAX, u64::MAX, u64::MAX),
        (0, 0, 0),
    ] {
        assert_eq!(RequestId { boot, n }.span(), span);
    }
}

#[test]
fn ids_sort_in_byte_order() {
    for at in 0..32 {
        for (one, other) in [(0, 1), (1, 255), (127, 128), (7, 7)] {
            let (mut low, mut high) = ([9; 32], [9; 32]);
            (low[at], high[at]) = (one, other);
            if at < 31 {
                // Later bytes do not matter.
                (low[31], high[31]) = if one == other { (3, 4) } else { (4, 3) };
            }
            assert_eq!(NodeId(low).cmp(&NodeId(high)), low.cmp(&high), "byte {at}");
            assert_eq!(NodeId(high).cmp(&NodeId(low)), high.cmp(&low), "byte {at}");
        }
    }
}
