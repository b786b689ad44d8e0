use super::*;

const ME: Digest = Digest([1; 32]);

fn state(bytes: usize) -> State {
    State::of_bytes(vec![0; bytes])
}

fn memory(bytes: usize) -> Location {
    Location::Memory(state(bytes))
}

/// Adds a new job's conversation. If it has checkpoints (ten bytes each), it cannot be truncated.
fn add(cache: &mut StateCache, tokens: &[i32], checkpoints: &[usize], location: Location) {
    cache.clock += 1;
    let outline = Outline {
        tenant: ME,
        tokens: tokens.to_vec(),
        prompt: tokens.len(),
        floor: checkpoints.first().map_or(0, |_| tokens.len()),
        ..Outline::default()
    };
    let mut new = Conversation {
        outline,
        checkpoints: Vec::new(),
        location,
        used: cache.clock,
    };
    for &tokens in checkpoints {
        new.add_checkpoint(Checkpoint {
            tokens,
            state: state(10).into(),
        });
    }
    cache.all.push(new);
}

fn wanted(tokens: &[i32]) -> PrefixQuery<'_> {
    PrefixQuery {
        tenant: ME,
        tokens,
        unit: 1,
        whole: &|count| count,
        singly: None,
    }
}

fn checkpoints(cache: &StateCache, at: usize) -> Vec<usize> {
    Vec::from_iter(cache.all[at].checkpoints.iter().map(|it| it.tokens))
}

#[test]
fn exact_state_is_truncated_at_batch_boundary() {
    let (mut cache, tokens) = (StateCache::new(100), [1, 2, -3, -4, -5, -6, 7, 8, 9]);
    add(&mut cache, &tokens, &[], memory(10));
    for (length, usable) in [(7, 6), (5, 4)] {
        let wanted = PrefixQuery {
            unit: 4,
            ..wanted(&tokens[..length])
        };
        assert_eq!(cache.find(&wanted, |at, _| at == 0), Some((0, usable)));
    }
}

#[test]
fn finds_longest_prefix_within_tenant() {
    let mut cache = StateCache::new(100);
    add(&mut cache, &[1, 2, 3], &[], memory(10));
    add(&mut cache, &[1, 9], &[], Location::Running(0));
    add(&mut cache, &[1, 2, 3, 4], &[], Location::Idle(1));
    add(&mut cache, &[8; 1_000], &[], memory(10));
    cache.all[2].outline.tenant = Digest([2; 32]);
    assert_eq!(
        cache.find(&wanted(&[1, 2, 3, 4]), |_, _| true),
        Some((0, 3))
    );
    assert_eq!(cache.find(&wanted(&[1, 9, 9]), |_, _| true), Some((1, 2)));
    assert_eq!(
        cache.find(&wanted(&[1, 9, 9]), |at, _| at == 0),
        Some((0, 1))
    );
    assert_eq!(cache.find(&wanted(&[7]), |_, _| true), None);
    assert_eq!(
        cache.find(&wanted(&[8; 3]), |_, _| true),
        None,
        "not worth a copy"
    );
}

#[test]
fn untruncatable_state_resumes_at_end_or_checkpoint() {
    let mut cache = StateCache::new(100);
    add(&mut cache, &[1, 2, 3, 4], &[1, 2], Location::Idle(0));
    let prompts: [&[i32]; 4] = [&[1, 2, 3, 4, 5], &[1, 2, 3, 5], &[1, 3], &[3]];
    let found = prompts.map(|it| cache.find(&wanted(it), |_, _| true).map(|it| it.1));
    assert_eq!(found, [Some(4), Some(2), Some(1), None]);
}

#[test]
fn only_next_turn_replaces_conversation() {
    let mut cache = StateCache::new(100);
    add(&mut cache, &[1; 12_000], &[], Location::Idle(0));
    let replaces = [12_000, 11_984, 11_000, 5].map(|it| cache.all[0].is_continued_by(it));
    assert_eq!(replaces, [true, true, false, false]);
}

#[test]
fn long_conversation_is_evicted_only_after_many_requests() {
    let mut cache = StateCache::new(100);
    add(&mut cache, &[0; 12_000], &[], memory(80));
    let evicts_it = |n: &i32| {
        add(&mut cache, &[*n; 100], &[], memory(10));
        cache.trim().iter().any(|it| it.outline.tokens[0] == 0)
    };
    assert_eq!((1..1_000).find(evicts_it), Some(359));
}

#[test]
fn oversized_state_does_not_evict_others() {
    let mut cache = StateCache::new(100);
    add(&mut cache, &[1; 50], &[], memory(50));
    add(&mut cache, &[2; 3_000], &[2_984], Location::Idle(0));
    add(&mut cache, &[3; 100], &[], Location::Idle(1));
    assert_eq!(cache.idle(), [1, 0]);
    assert!(cache.has_room_for(1, 80) && !cache.has_room_for(1, 81));
    cache.all[1].location = memory(91);
    assert_eq!((cache.trim().len(), cache.all[0].outline.tokens[0]), (1, 1));
}

#[test]
fn evicts_newest_checkpoint_last() {
    let mut cache = StateCache::new(30);
    let turns = Vec::from_iter((12_000..16_000).step_by(100));
    add(&mut cache, &[1; 16_000], &turns, Location::Idle(0));
    assert_eq!(checkpoints(&cache, 0).len(), CHECKPOINTS_MAX);
    cache.trim();
    assert_eq!(checkpoints(&cache, 0), [12_000, 15_800, 15_900]);
    for slot in 1..4 {
        add(&mut cache, &[2; 400], &[384], Location::Running(slot));
        cache.trim();
    }
    assert_eq!([0, 3].map(|at| checkpoints(&cache, at)), [[15_900], [384]]);
}

#[test]
fn does_not_match_prefix_of_longer_image() {
    let mut cache = StateCache::new(100);
    add(&mut cache, &[1, 2, -3, -4, -3, -4, 7], &[], memory(10));
    let wanted = PrefixQuery {
        whole: &|count| if count == 3 { 2 } else { count },
        ..wanted(&[1, 2, -3, -4, 7])
    };
    assert_eq!(cache.find(&wanted, |_, _| true), Some((0, 2)));
}
