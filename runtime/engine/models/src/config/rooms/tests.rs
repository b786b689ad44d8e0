use super::*;
use crate::config::together::tests::sized;

const GIB: u64 = 1 << 30;

/// A CPU model with 64 KiB of KV cache per token and `running` bytes for active requests.
fn attending(running: u64) -> LlamaConfig {
    let mut config = sized(&[4], false, 64);
    let header = &mut config.models[0].header;
    header.context_length = 131_072;
    (header.cache.bytes_per_token, header.cache.quantizes) = (64 << 10, true);
    config.cache_bytes = running / 3 * 4 + 4;
    config
}

fn chosen(config: &LlamaConfig) -> (u32, CacheType, bool) {
    let room = config.rooms()[0];
    (room.context, room.cache_type, room.speculates)
}

#[test]
fn quantises_cache_only_when_memory_limits_context() {
    assert_eq!(chosen(&attending(2 * GIB)), (32_768, CacheType::F16, true));
    assert_eq!(chosen(&attending(GIB)), (30_840, CacheType::Q8_0, true));
    type Change = fn(&mut LlamaConfig);
    let cases: [(&str, Change); 5] = [
        ("its own length", |it| {
            it.models[0].header.context_length = 16_384
        }),
        ("the user's context", |it| it.all.context_max = 8_192),
        ("exact", |it| it.all.exact = true),
        ("odd heads", |it| {
            it.models[0].header.cache.quantizes = false
        }),
        ("the user's type", |it| {
            it.models[0].cache_choice = CacheChoice::Fixed(CacheType::F16)
        }),
    ];
    for (case, change) in cases {
        let mut config = attending(GIB);
        change(&mut config);
        assert_eq!(chosen(&config).1, CacheType::F16, "{case}");
    }
}

#[test]
fn memory_estimates_account_for_cache_type() {
    let mut config = attending(GIB);
    let memory = 5 * GIB + crate::COMPUTING;
    assert_eq!(config.context_within(&config.models[0], memory), 30_840);
    let least = config.least(&config.models[0]) - 4 * GIB;
    config.models[0].cache_choice = CacheChoice::Fixed(CacheType::Q4_0);
    assert_eq!(chosen(&config), (58_254, CacheType::Q4_0, true));
    assert!(config.least(&config.models[0]) - 4 * GIB < least / 3);
}

#[test]
fn auto_speculation_preserves_typical_context() {
    // Four requests with 64 MiB of state each need 768 MiB for snapshots.
    let hybrid = |running, speculation| {
        let mut config = attending(running);
        config.all.slots = 4;
        config.models[0].speculation = speculation;
        let cache = &mut config.models[0].header.cache;
        (cache.state_bytes, cache.rolls_back, cache.quantizes) = (64 << 20, true, false);
        config
    };
    let with = |running, speculation| {
        let (context, _, speculates) = chosen(&hybrid(running, speculation));
        (context, speculates)
    };
    assert_eq!(with(2 * GIB, Speculation::Auto), (16_384, true));
    assert_eq!(with(2 * GIB, Speculation::Off), (28_672, false));
    assert_eq!(with(GIB + GIB / 4, Speculation::Auto), (16_384, false));
    assert_eq!(with(GIB + GIB / 4, Speculation::Always), (4_096, true));
    let mut config = hybrid(2 * GIB, Speculation::Always);
    config.models[0].header.cache.rolls_back = false;
    assert!(!chosen(&config).2, "a wrong guess could not be undone");
}

#[test]
fn stops_at_first_sufficient_allocation() {
    let mut config = attending(GIB);
    config.models[0].header.cache.head_bytes_per_token = 1;
    let rooms = config.rooms_of(&config.models[0], u64::MAX);
    // `contexts`: the length that fits at 16 bits with and without speculation, then at 8 bits.
    let choose = |contexts: [u32; 4], is_whole: bool| {
        let mut tries = 0;
        let chosen = rooms.choose(|room| {
            tries += 1;
            let result = rooms.all.iter().position(|it| *it == room).unwrap();
            let context = Some(contexts[result]).filter(|it| *it > 0).ok_or("no")?;
            Ok(Tried {
                context,
                is_whole,
                result,
            })
        });
        (chosen, tries)
    };
    assert_eq!(choose([40_000; 4], true), (Ok(0), 1));
    assert_eq!(choose([24_000, 36_000, 9, 9], true), (Ok(0), 2));
    assert_eq!(choose([5_000, 36_000, 9, 9], true), (Ok(1), 2));
    assert_eq!(choose([5_000, 9_000, 9_000, 17_000], true), (Ok(2), 4));
    assert_eq!(choose([9_000, 12_000, 0, 0], true), (Ok(0), 4), "no 8 bits");
    assert_eq!(choose([4_096, 8_000, 7_000, 15_000], true), (Ok(3), 4));
    assert_eq!(choose([40_000; 4], false), (Ok(1), 4), "layers come first");
    assert_eq!(choose([0; 4], true), (Err("no".to_owned()), 4));
}

#[test]
fn forced_draft_counts_towards_minimum_memory() {
    let mut config = attending(GIB);
    config.models[0].header.cache.head_bytes_per_token = 1;
    let least = config.least(&config.models[0]);
    config.models[0].speculation = Speculation::Always;
    assert!(config.least(&config.models[0]) > least + DRAFT_COMPUTING);
}
