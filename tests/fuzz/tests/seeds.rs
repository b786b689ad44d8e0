//! A target whose seeds are refused would only fuzz the first check of its parser.

#[test]
fn each_target_accepts_its_seeds_and_refuses_noise() {
    for target in fuzz::TARGETS {
        let (name, seeds) = (target.name, (target.seeds)());
        assert!(!seeds.is_empty(), "{name}");
        for (number, seed) in seeds.iter().enumerate() {
            assert!((target.run)(seed), "seed {number} of {name}");
        }
        assert!(!(target.run)(&[0xff, 0, 0x80, 1].repeat(9)), "{name}");
    }
}
