use super::*;
use messages::limits::{FRAMES_WAITING_BYTES_MAX, JOB_FRAME_BYTES_MAX};
use messages::{Address, Coalesce, DeviceId, NetworkId, NodeId, RequestId, StreamId};

const LIMITS: MailboxLimits = MailboxLimits {
    messages: 10,
    reserve: 5,
    data_bytes: 100,
    frame_bytes: 50,
};

#[test]
fn applies_limits_per_class() {
    use Class::{Control, Data, Frame};
    let shed = Err(Shed);
    let update = || Class::Coalesce(Coalesce::Load);
    for (class, [messages, data_bytes, frame_bytes], expected) in [
        (Data(1), [9, 0, 0], Ok(())),
        (Data(1), [10, 0, 0], shed),
        (Data(0), [14, 0, 0], shed),
        (Data(40), [1, 60, 0], Ok(())),
        (Data(41), [1, 60, 0], shed),
        // An oversized message is admitted if no other message of its class is queued.
        (Data(1_000), [3, 0, 0], Ok(())),
        (Data(1_000), [3, 1, 0], shed),
        // Control messages and updates can use the reserve, and count as zero bytes.
        (Control, [10, 1_000, 0], Ok(())),
        (Control, [14, 0, 0], Ok(())),
        (Control, [15, 0, 0], shed),
        (update(), [10, 1_000, 0], Ok(())),
        (update(), [14, 0, 0], Ok(())),
        (update(), [15, 0, 0], shed),
        // Frames have their own byte limit, and use neither the reserve nor the data budget.
        (Frame(20), [9, 1_000, 30], Ok(())),
        (Frame(21), [9, 1_000, 30], shed),
        (Frame(51), [9, 1_000, 0], Ok(())),
        (Frame(1), [10, 1_000, 0], shed),
        (Control, [9, 0, 1_000], Ok(())),
        (Data(1), [9, 0, 1_000], Ok(())),
    ] {
        let depth = Depth {
            messages,
            data_bytes,
            frame_bytes,
        };
        let admitted = admit(&class, depth, LIMITS);
        assert_eq!(admitted, expected, "{class:?} at {depth:?}");
    }
}

#[test]
fn depth_tracks_bytes_per_class() {
    let mut depth = Depth::default();
    for class in [Class::Control, Class::Frame(3), Class::Data(5)] {
        depth += Depth::of(&class);
    }
    let (messages, data_bytes, frame_bytes) = (3, 5, 3);
    let all = Depth {
        messages,
        data_bytes,
        frame_bytes,
    };
    assert_eq!(depth, all);
    depth -= all;
    assert_eq!(depth, Depth::default());
}

#[test]
fn mailboxes_have_reserve_and_fit_two_largest_jobs() {
    let (network, peer) = (NetworkId([0; 32]), NodeId([0; 32]));
    for address in [
        Address::Store,
        Address::Transport,
        Address::Stream(StreamId(1)),
        Address::Engine(DeviceId(1)),
        Address::Worker(DeviceId(1)),
        Address::Roster(network),
        Address::GossipStore(network),
        Address::Session(network, peer),
        Address::Router,
        Address::Proxy(RequestId { boot: 1, n: 1 }),
        Address::Gateway,
        Address::Control,
        Address::Observer,
        Address::Publisher(network),
        Address::Signaler(network),
        Address::Nostr(network),
        Address::Lender,
        Address::LendingStore,
        Address::IdleProbe,
        Address::Access,
        Address::AccessStore,
        Address::Library,
        Address::ModelStore,
        Address::Downloader,
        Address::Fetcher,
        Address::Splitter,
        Address::SplitStore,
        Address::StageHost,
        Address::StageRunner,
        Address::Steward,
        Address::Waker,
        Address::Locator,
        Address::Lan,
        Address::Monitor,
    ] {
        let limits = address.profile().mailbox;
        assert!(limits.messages > 0 && limits.reserve > 0, "{address}");
        assert!(limits.data_bytes >= 2 * JOB_FRAME_BYTES_MAX, "{address}");
        // The gossip store receives frames from many sessions.
        let has_many = matches!(address, Address::GossipStore(_));
        let sessions = if has_many { 16 } else { 1 };
        let frames = sessions * FRAMES_WAITING_BYTES_MAX;
        assert_eq!(limits.frame_bytes, frames, "{address}");
    }
}
