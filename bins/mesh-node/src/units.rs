//! Numbers, times and addresses, as people write them in flags and in `config.toml`.

use std::net::{Ipv4Addr, SocketAddr};

use node::{BATCH_MAX, BATCH_MIN};

/// A whole number, also with separators between thousands, or with `k` or `M` for 1,000 and
/// 1,000,000.
pub(crate) fn count<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    in_range(scaled(text, 1_000), "enter a whole number, for example 100")
}

/// A number of tokens of a context, where `32k` is 32,768.
pub(crate) fn context(text: &str) -> Result<u32, String> {
    in_range(
        scaled(text, 1_024),
        "enter a number of tokens, for example 32768",
    )
}

/// A number of tokens of a batch, written in the same way.
pub(crate) fn batch(text: &str) -> Result<u32, String> {
    let tokens = context(text)
        .ok()
        .filter(|it| (BATCH_MIN..=BATCH_MAX).contains(it));
    tokens.ok_or_else(|| format!("enter a number of tokens from {BATCH_MIN} to {BATCH_MAX}"))
}

fn in_range<T: TryFrom<u64>>(number: Option<u64>, wanted: &str) -> Result<T, String> {
    let number = number.ok_or(wanted)?;
    T::try_from(number).map_err(|_| format!("the number is too large: {wanted}"))
}

fn scaled(text: &str, thousand: u64) -> Option<u64> {
    let text = text.trim().trim_start_matches('+').to_ascii_lowercase();
    let (digits, factor) = match (text.strip_suffix('k'), text.strip_suffix('m')) {
        (Some(digits), _) => (digits, thousand),
        (_, Some(digits)) => (digits, thousand * thousand),
        (None, None) => (&*text, 1),
    };
    // Separators differ between countries. Before one or two digits it is a decimal point.
    let groups: Vec<&str> = digits
        .trim_end()
        .split([',', '.', '_', ' ', '\''])
        .collect();
    let number = groups.concat().parse::<u64>().ok()?.checked_mul(factor)?;
    match groups[..] {
        [_] => Some(number),
        [_, decimals] if (1..=2).contains(&decimals.len()) && digits.contains([',', '.']) => {
            let divisor = if decimals.len() == 1 { 10 } else { 100 };
            number.is_multiple_of(divisor).then_some(number / divisor)
        }
        [first, ref rest @ ..] if (1..=3).contains(&first.len()) && factor == 1 => {
            rest.iter().all(|it| it.len() == 3).then_some(number)
        }
        _ => None,
    }
}

/// A time in seconds: `10min`, `90 s`, `1.5 hours`, `1h30m`, or a plain number of seconds.
pub(crate) fn seconds(text: &str) -> Result<u64, String> {
    let text = text.trim().to_ascii_lowercase();
    let (mut rest, mut sum) = (&*text, 0.0);
    let is_number = |it: char| it.is_ascii_digit() || it == '.';
    while !rest.is_empty() {
        let (number, more) = rest.split_at(rest.find(|it| !is_number(it)).unwrap_or(rest.len()));
        let (unit, more) = more.split_at(more.find(is_number).unwrap_or(more.len()));
        let factor = match unit.trim() {
            // `1h30` is half past one, or 30 seconds more. `1.800` may have a separator.
            "" if number == text && !number.trim_end_matches(".0").contains('.') => 1.0,
            "s" | "sec" | "secs" | "second" | "seconds" => 1.0,
            "m" | "min" | "mins" | "minute" | "minutes" => 60.0,
            "h" | "hr" | "hrs" | "hour" | "hours" => 3_600.0,
            "d" | "day" | "days" => 86_400.0,
            _ => f64::NAN,
        };
        sum += number.parse().unwrap_or(f64::NAN) * factor;
        rest = more;
    }
    let is_time = !text.is_empty() && sum <= f64::from(u32::MAX);
    let seconds = is_time.then_some(sum.ceil() as u64);
    seconds.ok_or_else(|| "enter a time, for example 10min".to_owned())
}

/// An address to listen on. `localhost` is the only name: a node asks no resolver.
pub(crate) fn address(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim().to_ascii_lowercase();
    let text = text
        .strip_prefix("localhost:")
        .map_or_else(|| text.clone(), |port| format!("127.0.0.1:{port}"));
    let wanted = "enter an IP address and a port from 0 to 65535, for example 127.0.0.1:9337";
    text.parse().map_err(|_| wanted.to_owned())
}

/// The address of an HTTP listener: also its URL, or a port of this computer alone.
pub(crate) fn http_address(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    if let Ok(port) = text.parse() {
        return Ok((Ipv4Addr::LOCALHOST, port).into());
    }
    let text = text
        .strip_prefix("http://")
        .unwrap_or(text)
        .trim_end_matches('/');
    address(text.strip_suffix("/v1").unwrap_or(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_taken_if_it_has_one_meaning() {
        for text in [
            "100000",
            " 100,000 ",
            "100.000",
            "100_000",
            "100 000",
            "100k",
            "100 K",
            "0.1M",
            "100000.0",
        ] {
            assert_eq!(count(text), Ok(100_000_u64), "{text}");
        }
        for text in [
            "", "1.5", "1 5k", "1.500k", "12,34", "1000,000", "-1", "many", "k",
        ] {
            assert!(count::<u64>(text).is_err(), "{text}");
        }
        assert_eq!(context("32k"), Ok(32_768));
        assert!(count::<u16>("70000").unwrap_err().contains("too large"));
    }

    #[test]
    fn a_time_is_taken_if_it_has_one_meaning() {
        for text in [
            "5400",
            "90min",
            "90 Minutes",
            "1.5h",
            "1h30m",
            "1 hour 30 minutes",
        ] {
            assert_eq!(seconds(text), Ok(5_400), "{text}");
        }
        for text in [
            "",
            "soon",
            "1h30",
            "1.800",
            "-1",
            "5 parsecs",
            "1,5h",
            "99999999999",
        ] {
            assert!(seconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_port_alone_is_one_of_this_computer_and_no_name_is_resolved() {
        for text in [
            "9400",
            "LocalHost:9400",
            "http://localhost:9400/v1/",
            "127.0.0.1:9400",
        ] {
            assert_eq!(
                http_address(text).unwrap().to_string(),
                "127.0.0.1:9400",
                "{text}"
            );
        }
        for text in ["node.lan:9400", ":9400", "https://127.0.0.1:9400", "99999"] {
            assert!(http_address(text).is_err(), "{text}");
        }
        assert!(
            address("7337").is_err(),
            "peers could be meant to come from anywhere"
        );
    }
}
