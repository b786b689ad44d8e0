use super::*;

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

fn show_code(visitors: &mut Visitors) {
    let link = Link {
        digest: ApiKey::digest_of("code"),
        until: at(HOUR),
        networks: vec![HOME],
    };
    visitors.code = Some((link, Micros(HOUR)));
}

fn log_in(visitors: &mut Visitors, key: &str, earlier: Option<&str>) -> bool {
    let phone = ("iPhone".into(), ApiKey::digest_of(key));
    visitors.log_in(at(0), ("code", earlier), phone)
}

fn with_phone() -> Visitors {
    let mut visitors = Visitors::default();
    show_code(&mut visitors);
    assert!(log_in(&mut visitors, "the-secret", None));
    visitors
}

#[test]
fn a_phone_manages_briefly_and_chats_until_it_is_unused_for_thirty_days() {
    let mut visitors = with_phone();
    assert!(!log_in(&mut visitors, "second", None), "a code works once");
    let stored = serde_json::to_string(&visitors).unwrap();
    assert!(!stored.contains("the-secret"));
    let mut visitors: Visitors = serde_json::from_str(&stored).unwrap();
    let mut manages = |now| Some(visitors.use_phone(now, "the-secret")?.manages(now));
    assert_eq!(manages(at(HOUR - 1)), Some(true));
    assert_eq!(manages(Wall(START - 2 * DAY)), Some(false));
    assert_eq!(manages(at(HOUR)), Some(false));
    assert_eq!(manages(at(29 * DAY)), Some(false));
    assert_eq!(manages(at(58 * DAY)), Some(false));
    assert_eq!(manages(at(88 * DAY)), None);
    assert_eq!(visitors.next_end(), Some(at(88 * DAY)));
    visitors.expire(at(88 * DAY));
    assert!(visitors.for_phones(&[HOME]).is_empty() && visitors.next_end().is_none());
}

#[test]
fn a_port_is_open_only_in_the_network_where_its_link_was_made() {
    let visitors = with_phone();
    let new_lease = Ipv4Addr::new(192, 168, 1, 77);
    let open = |address, router| {
        let present = LocalNetwork {
            address,
            router,
            ..HOME
        };
        visitors.for_phones(&[present]).contains(&address)
    };
    assert!(open(HOME.address, HOME.router) && open(new_lease, HOME.router));
    assert!(
        !open(HOME.address, Some([2; 6])),
        "a café with the same subnet"
    );
    assert!(!open(HOME.address, None) && !open(Ipv4Addr::new(10, 0, 0, 2), HOME.router));
    assert!(visitors.for_phones(&[]).is_empty() && visitors.for_guests(&[HOME]).is_empty());
}

#[test]
fn a_phone_that_scans_again_is_listed_once_and_the_list_is_bounded() {
    let mut visitors = with_phone();
    show_code(&mut visitors);
    assert!(log_in(&mut visitors, "new", Some("the-secret")));
    assert!(visitors.use_phone(at(0), "the-secret").is_none());
    for n in 1..=PHONES_MAX {
        show_code(&mut visitors);
        assert_eq!(log_in(&mut visitors, &n.to_string(), None), n < PHONES_MAX);
    }
}

#[test]
fn a_bridge_keeps_no_port_open_elsewhere_and_the_internet_cannot_connect() {
    let network = |address: [u8; 4], router| LocalNetwork {
        address: address.into(),
        prefix: 24,
        router,
    };
    let campus = network([198, 51, 100, 7], Some([1; 6]));
    let bridge = network([172, 17, 0, 1], None);
    let mut visitors = with_phone();
    visitors.phones[0].networks = vec![campus, bridge];
    assert_eq!(visitors.for_phones(&[campus, bridge]).len(), 3);
    assert!(visitors.for_phones(&[HOME, bridge]).is_empty());
    for nearby in [[198, 51, 100, 9], [10, 1, 2, 3], [100, 70, 0, 1]] {
        assert!(visitors.may_connect(nearby.into()), "{nearby:?}");
    }
    assert!(!visitors.may_connect([203, 0, 113, 5].into()));
}
