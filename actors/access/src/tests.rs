use crate::clients::{BROWSERS_MAX, LINKS_MAX, apply, expire};
use kernel::Machine;
use messages::access::{Clients, Input, LINK_TIME, Link, LocalNetwork, PHONES_MAX, Request};
use messages::{Digest, Micros, Mono, Now, Wall};
use std::net::Ipv4Addr;

const HOUR: u64 = 3_600_000_000;
const DAY: u64 = 24 * HOUR;
const START: u64 = 100 * DAY;
const HOME: LocalNetwork = LocalNetwork {
    address: Ipv4Addr::new(192, 168, 1, 20),
    prefix: 24,
    router: Some([1; 6]),
};

const fn at(micros: u64) -> Wall {
    Wall(START + micros)
}

fn now(micros: u64) -> Now {
    Now {
        mono: Mono(micros),
        wall: at(micros),
    }
}

fn digest(text: &str) -> Digest {
    Digest::of("key", &[text.as_bytes()])
}

fn show_code(clients: &mut Clients) {
    let link = Link {
        digest: digest("code"),
        until: at(HOUR),
        networks: vec![HOME],
    };
    apply(clients, now(0), Request::NewCode(link, 1, Micros(HOUR)));
}

fn log_in(clients: &mut Clients, key: &str, earlier: Option<&str>) -> bool {
    let request = Request::AddPhone {
        code: digest("code"),
        earlier: earlier.map(digest),
        key: digest(key),
        name: "iPhone".into(),
    };
    apply(clients, now(0), request).is_some()
}

fn with_phone() -> Clients {
    let mut clients = Clients::default();
    show_code(&mut clients);
    assert!(log_in(&mut clients, "the-secret", None));
    clients
}

#[test]
fn phone_manages_briefly_and_expires_after_30_idle_days() {
    let mut clients = with_phone();
    assert!(!log_in(&mut clients, "second", None), "a code works once");
    let manages = |now| Some(clients.phone(now, digest("the-secret"))?.manages(now));
    assert_eq!(manages(at(HOUR - 1)), Some(true));
    assert_eq!(manages(Wall(START - 2 * DAY)), Some(false));
    assert_eq!(manages(at(HOUR)), Some(false));
    assert_eq!(manages(at(29 * DAY)), Some(false));
    assert_eq!(manages(at(30 * DAY)), None);
    assert_eq!(clients.next_end(), Some(at(30 * DAY)));
    expire(&mut clients, now(30 * DAY));
    assert!(clients.for_phones(&[HOME]).is_empty() && clients.next_end().is_none());
}

#[test]
fn opens_port_only_on_network_where_link_was_created() {
    let clients = with_phone();
    let new_lease = Ipv4Addr::new(192, 168, 1, 77);
    let open = |address, router| {
        let present = LocalNetwork {
            address,
            router,
            ..HOME
        };
        clients.for_phones(&[present]).contains(&address)
    };
    assert!(open(HOME.address, HOME.router) && open(new_lease, HOME.router));
    assert!(
        !open(HOME.address, Some([2; 6])),
        "a café with the same subnet"
    );
    assert!(!open(HOME.address, None) && !open(Ipv4Addr::new(10, 0, 0, 2), HOME.router));
    assert!(clients.for_phones(&[]).is_empty() && clients.for_guests(&[HOME]).is_empty());
}

#[test]
fn rescan_replaces_phone_and_list_is_bounded() {
    let mut clients = with_phone();
    show_code(&mut clients);
    assert!(log_in(&mut clients, "new", Some("the-secret")));
    assert!(clients.phone(at(0), digest("the-secret")).is_none());
    for n in 1..=PHONES_MAX {
        show_code(&mut clients);
        assert_eq!(log_in(&mut clients, &n.to_string(), None), n < PHONES_MAX);
    }
}

#[test]
fn ignores_bridge_when_roaming_and_rejects_internet() {
    let network = |address: [u8; 4], router| LocalNetwork {
        address: address.into(),
        prefix: 24,
        router,
    };
    let campus = network([198, 51, 100, 7], Some([1; 6]));
    let bridge = network([172, 17, 0, 1], None);
    let mut clients = with_phone();
    clients.visitors.phones[0].networks = vec![campus, bridge];
    assert_eq!(clients.for_phones(&[campus, bridge]).len(), 3);
    assert!(clients.for_phones(&[HOME, bridge]).is_empty());
    for nearby in [[198, 51, 100, 9], [10, 1, 2, 3], [100, 70, 0, 1]] {
        assert!(clients.may_connect(nearby.into()), "{nearby:?}");
    }
    assert!(!clients.may_connect([203, 0, 113, 5].into()));
}

#[test]
fn links_are_single_use_and_oldest_browser_is_evicted() {
    let mut clients = Clients::default();
    let key = |n: usize| digest(&n.to_string());
    for n in 0..=LINKS_MAX {
        apply(&mut clients, now(0), Request::NewLink(key(n)));
    }
    let opens = |clients: &mut Clients, n, at, stays| {
        let (link, key) = (key(n), key(n));
        apply(clients, now(at), Request::LogIn { link, key, stays }).is_some()
    };
    assert_eq!(
        [(0, 0), (1, 0), (1, 0), (2, LINK_TIME.0)].map(|(n, at)| opens(&mut clients, n, at, true)),
        [false, true, false, false]
    );
    // Terminals log no browser out.
    for n in 100..=100 + BROWSERS_MAX {
        apply(&mut clients, now(0), Request::NewLink(key(n)));
        assert!(opens(&mut clients, n, 0, false));
    }
    let kept = [1].into_iter().chain(101..=100 + BROWSERS_MAX).map(key);
    assert!(clients.all_browsers().copied().eq(kept));
}

#[test]
fn each_use_extends_phone_expiry_to_thirty_days() {
    let mut access = crate::Access::default();
    let mut end_after = |day, input| {
        access
            .handle(now(day * DAY), input, &mut kernel::Outbox::default())
            .unwrap();
        access.table.clients.next_end()
    };
    end_after(0, Input::Loaded(with_phone().into(), false));
    assert_eq!(
        [29, 58].map(|day| end_after(day, Input::Used(1))),
        [59, 88].map(|day| Some(at(day * DAY)))
    );
    assert_eq!(end_after(88, Input::Used(2)), None);
}
