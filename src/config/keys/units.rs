//! Parses single configuration values: durations, sizes, rates, counts and choices.
//!
//! Ambiguous input is rejected, never guessed (spec/measurement.md M9): `k M G` are powers of 1000,
//! `Ki Mi Gi` are powers of 1024, and a duration other than 0 needs a unit. Any letter case, a
//! space before the unit and decimal fractions are accepted. An error is the part of a message that
//! follows the value, and says what is allowed.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A single value as written in TOML, before it is parsed as a key's type.
#[derive(Clone, Debug, PartialEq)]
pub enum Scalar {
    /// An integer, such as `3`.
    Integer(i64),
    /// A float, such as `3.0` or `nan`.
    Float(f64),
    /// A boolean, such as `true`.
    Boolean(bool),
    /// A string, such as `"64KiB"`.
    Text(String),
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scalar::Integer(value) => value.fmt(f),
            Scalar::Float(value) => value.fmt(f),
            Scalar::Boolean(value) => value.fmt(f),
            Scalar::Text(value) => write!(f, "\"{value}\""),
        }
    }
}

const DURATION_UNITS: [(&str, u64); 6] = [
    ("ns", 1),
    ("us", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60 * 1_000_000_000),
    ("h", 3_600 * 1_000_000_000),
];

/// Other spellings of the units of a duration.
const DURATION_ALIASES: [(&str, &[&str]); 6] = [
    ("ns", &["nsec"]),
    ("us", &["\u{b5}s", "\u{3bc}s", "usec"]),
    ("ms", &["msec", "millisecond", "milliseconds"]),
    ("s", &["sec", "secs", "second", "seconds"]),
    ("m", &["min", "mins", "minute", "minutes"]),
    ("h", &["hr", "hour", "hours"]),
];

const SIZE_UNITS: [(&str, u64); 14] = [
    ("", 1),
    ("B", 1),
    ("k", 1_000),
    ("kB", 1_000),
    ("M", 1_000_000),
    ("MB", 1_000_000),
    ("G", 1_000_000_000),
    ("GB", 1_000_000_000),
    ("Ki", 1 << 10),
    ("KiB", 1 << 10),
    ("Mi", 1 << 20),
    ("MiB", 1 << 20),
    ("Gi", 1 << 30),
    ("GiB", 1 << 30),
];

/// Other spellings of the engine `uring`.
pub(crate) const URING_ALIASES: [&str; 3] = ["io_uring", "io-uring", "iouring"];

/// The nouns that may follow the number in a rate, in the singular, as in `20k msg/s`.
const RECORD_NOUNS: [&str; 5] = ["msg", "message", "rec", "record", "event"];

const DURATION_ALLOWED: &str =
    "must be a duration with units in falling order, such as \"500ms\", \"2s\" or \"1m30s\"";
const SIZE_ALLOWED: &str = "must be a size such as 1024, \"1k\" (1000 bytes) or \"64KiB\"; \
     units k M G, Ki Mi Gi, B optional";
const RATE_ALLOWED: &str = "must be records per second such as \"500/s\" or \"2k/s\"";

const WORKLOAD_RATE_ALLOWED: &str =
    "must be records or bytes per second such as \"2k/s\" or \"10MB/s\"";

/// The highest rate as a percentage of the saturation rate. Beyond it, a run would only show a
/// queue growing.
const SHARE_MAX_PERCENT: u64 = 200;

/// The highest rate accepted, in records per second. Above it, records would be scheduled less than
/// a nanosecond apart.
pub const RATE_MAX: u64 = 1_000_000_000;

/// Parses a duration such as `"1m30s"`. Units must be in descending order and occur once each. Zero
/// is allowed.
pub fn duration(value: &Scalar) -> Result<Duration, String> {
    duration_from_str(&plain(value))
}

/// Parses a duration like [`duration`], from plain text such as a command-line flag.
pub fn duration_from_str(text: &str) -> Result<Duration, String> {
    let refused = || DURATION_ALLOWED.to_owned();
    let mut rest = text.trim();
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    let mut total_ns: u64 = 0;
    let mut unit_before = u64::MAX;
    while !rest.is_empty() {
        let (digits, tail) = split_digits(rest);
        let unit_length = tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(unit_length);
        let unit = unit.trim().to_ascii_lowercase();
        let alias = DURATION_ALIASES.iter().find(|(_, aliases)| aliases.contains(&unit.as_str()));
        let unit = alias.map_or(unit.as_str(), |(name, _)| *name);
        let unit_ns = lookup(&DURATION_UNITS, unit).ok_or_else(refused)?;
        if unit_ns >= unit_before {
            return Err(refused());
        }
        total_ns = scaled(digits, unit_ns)
            .and_then(|part| total_ns.checked_add(part))
            .ok_or_else(refused)?;
        unit_before = unit_ns;
        rest = tail;
    }
    if unit_before == u64::MAX {
        return Err(refused());
    }
    Ok(Duration::from_nanos(total_ns))
}

/// Parses a duration that must be above zero.
pub fn duration_above_zero(value: &Scalar) -> Result<Duration, String> {
    match duration(value)? {
        Duration::ZERO => Err("must be longer than 0".to_owned()),
        positive => Ok(positive),
    }
}

/// Parses a size such as `"64KiB"`, or a plain number, into bytes. Negative numbers and fractions
/// of a byte are rejected. So are `K` and `KB`, which are in use for both 1000 and 1024.
pub fn size(value: &Scalar) -> Result<u64, String> {
    let text = plain(value);
    let is_ambiguous = text.trim_end_matches(['B', 'b']).ends_with('K');
    let bytes = with_suffix(&text, &SIZE_UNITS).filter(|_| !is_ambiguous);
    bytes.ok_or_else(|| SIZE_ALLOWED.to_owned())
}

/// Returns a parser of sizes within `range`, in bytes.
pub fn size_in(range: RangeInclusive<u64>) -> impl Fn(&Scalar) -> Result<u64, String> {
    move |value| {
        let bytes = size(value)?;
        if range.contains(&bytes) {
            return Ok(bytes);
        }
        Err(format!("must be {} to {}", show_size(*range.start()), show_size(*range.end())))
    }
}

/// Parses a rate such as `"2k/s"` or `2000` into records per second, from 1 to [`RATE_MAX`]. Zero,
/// negative numbers and NaN are rejected, so that no value means "unlimited" or "never"
/// (spec/measurement.md M4).
pub fn rate(value: &Scalar) -> Result<u64, String> {
    records_per_s(value, RATE_ALLOWED)
}

/// Parses a workload's rate like [`rate`]. The error also offers a rate in bytes, which the
/// workload's reader has converted to records by then.
pub(crate) fn workload_rate(value: &Scalar) -> Result<u64, String> {
    records_per_s(value, WORKLOAD_RATE_ALLOWED)
}

fn records_per_s(value: &Scalar, allowed: &str) -> Result<u64, String> {
    let refused = || allowed.to_owned();
    let text = plain(value).to_ascii_lowercase();
    let number = match text.split_once('/') {
        Some((number, per)) if matches!(per.trim(), "s" | "sec" | "second") => {
            let counted = number.trim_end().trim_end_matches('s');
            RECORD_NOUNS.iter().find_map(|noun| counted.strip_suffix(noun)).unwrap_or(number)
        }
        Some(_) => return Err(refused()),
        None => text.as_str(),
    };
    let units = [("", 1), ("k", 1_000), ("M", 1_000_000), ("G", 1_000_000_000)];
    let per_second = with_suffix(number, &units).ok_or_else(refused)?;
    if (1..=RATE_MAX).contains(&per_second) {
        return Ok(per_second);
    }
    Err("must be 1/s to 1G/s; for as fast as possible use load.mode = \"max\"".to_owned())
}

/// An amount per second, in the unit in which the user wrote it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Rate {
    Bytes(u64),
    Bits(u64),
    Records(u64),
    /// A rate in records per second that was written like `50M/s`, which may be a typo for
    /// `50MB/s`.
    Millions(u64),
}

/// Parses a rate in bytes, bits or records per second. A bare number is refused because it could
/// mean bytes or records, and `mb/s` because it could mean bits or bytes.
pub(crate) fn rate_with_unit(text: &str) -> Result<Rate, String> {
    let text = text.trim().replace("bps", "bit/s").replace("Bps", "B/s");
    let text = ["K", "M", "G"]
        .iter()
        .fold(text, |text, prefix| text.replace(&format!("{prefix}b/"), &format!("{prefix}bit/")));
    let amount = ["/s", "/sec"].iter().find_map(|per| text.strip_suffix(per));
    let quantity = amount.unwrap_or(&text).trim();
    let read = match ["bit", "bits", "Bit"].iter().find_map(|unit| quantity.strip_suffix(unit)) {
        Some(bits) => data_size(bits).map(Rate::Bits).ok(),
        None if quantity.ends_with('B') => data_size(quantity).map(Rate::Bytes).ok(),
        None => {
            let kind = if quantity.ends_with(['M', 'm']) { Rate::Millions } else { Rate::Records };
            amount.and_then(|_| rate(&Scalar::Text(text.clone())).map(kind).ok())
        }
    };
    read.ok_or_else(|| {
        "must be bytes, bits or records per second, such as 50MB/s, 400Mbit/s or 20k/s".to_owned()
    })
}

/// Parses an amount of data, such as `500MB`, `64GiB` or `1TB`, into bytes. KB means 1,000 bytes
/// here, which would be ambiguous only in a block size.
pub(crate) fn data_size(text: &str) -> Result<u64, String> {
    let text = text.to_ascii_lowercase();
    let factor = match (text.contains('t'), text.contains('i')) {
        (false, _) => 1,
        (true, false) => 1_000,
        (true, true) => 1_024,
    };
    let bytes = size(&Scalar::Text(text.replace('t', "g")))
        .ok()
        .and_then(|bytes| bytes.checked_mul(factor));
    bytes.ok_or_else(|| "must be a size such as 500MB, 64GiB or 1TB".to_owned())
}

/// Parses a percentage of the saturation rate, from `"1%"` to `"200%"`. Returns `None` if the value
/// does not end in `%`.
pub fn share(value: &Scalar) -> Option<Result<u32, String>> {
    let Scalar::Text(text) = value else { return None };
    let number = text.trim().strip_suffix('%')?.trim();
    let percent = number.parse::<u64>().ok().filter(|n| (1..=SHARE_MAX_PERCENT).contains(n));
    let allowed =
        format!("must be 1% to {SHARE_MAX_PERCENT}% of the saturation, in whole percents");
    Some(percent.and_then(|percent| u32::try_from(percent).ok()).ok_or(allowed))
}

/// Returns a parser of integers within `range`.
pub fn count(range: RangeInclusive<u64>) -> impl Fn(&Scalar) -> Result<u64, String> {
    move |value| match value {
        Scalar::Integer(number) => u64::try_from(*number)
            .ok()
            .filter(|number| range.contains(number))
            .ok_or_else(|| format!("must be {} to {}", range.start(), range.end())),
        Scalar::Float(_) | Scalar::Boolean(_) | Scalar::Text(_) => scaled(&plain(value), 1)
            .filter(|number| range.contains(number))
            .ok_or_else(|| format!("must be a whole number, {} to {}", range.start(), range.end())),
    }
}

/// Parses a ratio from 0 to 1, written as a number or a percentage.
pub fn ratio(value: &Scalar) -> Result<f64, String> {
    let text = plain(value);
    let (number, whole) = text.strip_suffix('%').map_or((&*text, 1.0), |number| (number, 100.0));
    let number = number.trim().parse().unwrap_or(f64::NAN) / whole;
    if (0.0..=1.0).contains(&number) { Ok(number) } else { Err("must be 0.0 to 1.0".to_owned()) }
}

/// Parses `true` or `false`.
pub fn flag(value: &Scalar) -> Result<bool, String> {
    let flag = lookup(&[("true", true), ("false", false)], &plain(value));
    flag.ok_or_else(|| "must be true or false".to_owned())
}

/// Returns the text of a string, and rejects any other type of value.
pub fn text(value: &Scalar) -> Result<String, String> {
    match value {
        Scalar::Text(text) => Ok(text.clone()),
        Scalar::Integer(_) | Scalar::Float(_) | Scalar::Boolean(_) => {
            Err("must be text in quotes".to_owned())
        }
    }
}

/// Returns a parser of the names in `table`, in any letter case and with `_` for `-`. Numbers are
/// compared by their decimal text.
pub fn choice<T: Copy>(table: &[(&str, T)]) -> impl Fn(&Scalar) -> Result<T, String> {
    move |value| {
        let written = plain(value);
        let is_uring = URING_ALIASES.iter().any(|alias| alias.eq_ignore_ascii_case(&written));
        lookup(table, &written).or_else(|| lookup(table, "uring").filter(|_| is_uring)).ok_or_else(
            || {
                let names: Vec<&str> = table.iter().map(|(name, _)| *name).collect();
                format!("must be one of {}", names.join(", "))
            },
        )
    }
}

/// Formats a duration exactly, so that [`duration`] parses it back: `1m30s`, `500ms`.
pub fn show_duration(duration: Duration) -> String {
    let mut rest = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
    if rest == 0 {
        return "0s".to_owned();
    }
    let mut shown = String::new();
    for (name, unit_ns) in DURATION_UNITS.iter().rev() {
        let count = rest / unit_ns;
        rest %= unit_ns;
        if count > 0 {
            shown.push_str(&format!("{count}{name}"));
        }
    }
    shown
}

/// Formats a size in the largest binary unit that divides it, so that [`size`] parses it back:
/// `64KiB`, `1000B`.
pub fn show_size(bytes: u64) -> String {
    let binary = [(1u64 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    for (unit, name) in binary {
        if bytes > 0 && bytes.is_multiple_of(unit) {
            return format!("{}{name}", bytes / unit);
        }
    }
    format!("{bytes}B")
}

/// Returns the value without quotes and surrounding space.
fn plain(value: &Scalar) -> String {
    match value {
        Scalar::Text(text) => text.trim().to_owned(),
        other => other.to_string(),
    }
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c| !matches!(c, '0'..='9' | '.' | '_')).unwrap_or(text.len()))
}

/// Returns the decimal `number` times `unit`, if that is exactly a whole number. `10.000` is
/// rejected, because in many countries it means ten thousand.
fn scaled(number: &str, unit: u64) -> Option<u64> {
    let number = number.replace('_', "");
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
    if fraction == "000" {
        return None;
    }
    let product = format!("{whole}{fraction}").parse::<u128>().ok()?.checked_mul(unit.into())?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    u64::try_from(product / divisor).ok().filter(|_| product.is_multiple_of(divisor))
}

fn with_suffix(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let (digits, unit) = split_digits(text);
    scaled(digits, lookup(units, unit.trim())?)
}

fn lookup<T: Copy>(table: &[(&str, T)], written: &str) -> Option<T> {
    let fold = |c: u8| if c == b'_' { b'-' } else { c.to_ascii_lowercase() };
    let is_like = |name: &str| name.bytes().map(fold).eq(written.bytes().map(fold));
    let exact = table.iter().find(|(name, _)| *name == written);
    exact.or_else(|| table.iter().find(|(name, _)| is_like(name))).map(|(_, value)| *value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text_of(text: &str) -> Scalar {
        Scalar::Text(text.to_owned())
    }

    #[test]
    fn durations() {
        let cases = [
            ("500ms", Some(500_000_000)),
            ("2s", Some(2_000_000_000)),
            ("1m30s", Some(90_000_000_000)),
            ("0s", Some(0)),
            ("1h1ns", Some(3_600_000_000_001)),
            ("", None),
            ("1", None),
            ("1.5s", Some(1_500_000_000)),
            ("1,5s", None),
            ("1.5ns", None),
            ("1.2.3s", None),
            (".s", None),
            ("30s1m", None),
            ("1s1s", None),
            ("-1s", None),
            ("5 s", Some(5_000_000_000)),
            ("1 Min 30 SEC", Some(90_000_000_000)),
            ("1 000ms", None),
            ("99999999999h", None),
        ];
        for (written, expected_ns) in cases {
            let got = duration(&text_of(written)).ok().map(|d| d.as_nanos());
            assert_eq!(got, expected_ns, "{written:?}");
        }
        assert!(duration(&Scalar::Integer(5)).is_err());
    }

    #[test]
    fn sizes() {
        let cases = [
            ("4k", Some(4_000)),
            ("4KiB", Some(4_096)),
            ("4Ki", Some(4_096)),
            ("4kB", Some(4_000)),
            ("1G", Some(1_000_000_000)),
            ("0", Some(0)),
            ("18446744073709551615", Some(u64::MAX)),
            ("18446744073709551616", None),
            ("4K", None),
            ("4KB", None),
            ("4.5k", Some(4_500)),
            ("1.5 kib", Some(1_536)),
            ("1.1KiB", None),
            ("1.024", None),
            ("1e3", None),
            ("-1", None),
            ("", None),
            ("k", None),
        ];
        for (written, expected) in cases {
            assert_eq!(size(&text_of(written)).ok(), expected, "{written:?}");
        }
        assert_eq!(size(&Scalar::Integer(1024)), Ok(1024));
        assert!(size(&Scalar::Integer(-1)).is_err());
    }

    #[test]
    fn rates_refuse_zero_negative_and_nan() {
        assert_eq!(rate(&text_of("500/s")), Ok(500));
        assert_eq!(rate(&text_of("1k/s")), Ok(1_000));
        for refused in [
            "0/s", "-1/s", "nan/s", "inf/s", "10.000/s", "10,000/s", "2.5/s", "5/m", "5MB/s",
            "1e3/s", "2G/s", "/s",
        ] {
            assert!(rate(&text_of(refused)).is_err(), "{refused:?}");
        }
        assert!(rate(&Scalar::Float(f64::NAN)).is_err());
        assert_eq!(rate(&Scalar::Integer(500)), Ok(500));
        assert_eq!(rate(&text_of("2.5K / sec")), Ok(2_500));
        for written in ["20k msg/s", "20000msgs/sec", "0.02M records / s"] {
            assert_eq!(rate(&text_of(written)), Ok(20_000), "{written}");
        }
    }

    #[test]
    fn what_is_shown_reads_back() {
        for ns in [0, 1, 999, 1_000, 90_000_000_000, 3_600_000_000_001] {
            let shown = show_duration(Duration::from_nanos(ns));
            assert_eq!(duration(&text_of(&shown)).ok(), Some(Duration::from_nanos(ns)), "{shown}");
        }
        for bytes in [0, 1, 1_000, 1_024, 65_536, 3 << 30] {
            assert_eq!(size(&text_of(&show_size(bytes))), Ok(bytes), "{}", show_size(bytes));
        }
    }
}
