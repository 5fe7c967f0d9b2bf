//! Decides which parts of a user's file may be shown in a message or stored in a result.
//!
//! A value is shown only if its key is known and is not a secret. A malformed line can put a secret
//! into a known key's value or in the place of a key, so a value must also look like a single word,
//! and a key like a name.

use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use toml::de::DeTable;

/// The placeholder for a value that is not shown.
pub(crate) const HIDDEN: &str = "(hidden)";
/// The placeholder for text in the position of a key that is not shown.
pub(crate) const NO_KEY: &str = "(other)";

const KAFKA_PROPERTIES: &str = "kafka_properties";

/// Matches a `key=value` pair whose key has a word that suggests a secret. The match runs from that
/// word to the next comma.
static SECRET_PAIR: LazyLock<Regex> = LazyLock::new(|| {
    let words = r"pass(word|wd|phrase)?|pwd|secret|token|credentials?|key|jaas\.config|user\.info";
    let pair = format!(r"(?i)(?<key>({words})(?<rest>(\.[\w-]+)*?)\s*=)(?<value>[^,]*)");
    Regex::new(&pair).expect("a valid pattern")
});

/// Matches a value that has a login before a host, as `https://user:password@host` does, from its
/// equals sign to the next comma.
static VALUE_WITH_LOGIN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"=[^,=]*:[^,\s]*@[^,]*").expect("a valid pattern"));

/// Returns whether `value` is a single number, name, path or URL. Anything else may include another
/// setting, or a login within a URL.
pub(crate) fn is_word(value: &str) -> bool {
    let is_url = ["http://", "https://", "file:"].iter().any(|scheme| value.starts_with(scheme));
    value.chars().all(|c| c.is_alphanumeric() || "._-+/,~%${}".contains(c) || (is_url && c == ':'))
}

/// Returns whether `text` has only the characters that keys have.
pub(crate) fn is_name(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "._-[]%".contains(c))
}

/// Returns whether a line that consists of an unknown `key` followed by `rest` is certainly a
/// setting. A stray line of a secret has no separator, or only base64's `=` padding.
pub(crate) fn is_setting(key: &str, rest: &str) -> bool {
    let value = rest.trim().strip_prefix(['=', ':']).unwrap_or_default();
    is_name(key)
        && !value.starts_with('=')
        && !value.trim_matches([' ', '"', '\'', ';', '\\']).is_empty()
}

/// Hides the values of those `name=value` pairs whose names suggest a secret, and those that
/// hold a login. This is for pairs that no key table describes.
pub(crate) fn masked(pairs: &str) -> String {
    let mask = |pair: &Captures<'_>| {
        // A number or boolean under a key such as `token.lifetime.ms` concerns a secret but is
        // none.
        let value = pair["value"].trim();
        let is_typed = value.parse::<f64>().is_ok() || value.parse::<bool>().is_ok();
        let is_about_secret = !pair["rest"].is_empty()
            && !SECRET_PAIR.is_match(&format!("{}=", last_word(&pair["rest"])));
        if is_typed && is_about_secret {
            pair[0].to_owned()
        } else {
            format!("{}{HIDDEN}", &pair["key"])
        }
    };
    let pairs = SECRET_PAIR.replace_all(pairs, mask);
    VALUE_WITH_LOGIN.replace_all(&pairs, format!("={HIDDEN}")).into_owned()
}

/// Returns the TOML `text` of a valid workload with the secrets in `cluster.kafka_properties`
/// hidden, also where that key is commented out. The rest of the text is unchanged.
pub(crate) fn masked_workload(text: &str) -> String {
    let mut shown = text.to_owned();
    let document = DeTable::parse(text).expect("a workload is valid TOML");
    let cluster = document.get_ref().get("cluster");
    if let Some(value) = cluster.and_then(|cluster| cluster.get_ref().get(KAFKA_PROPERTIES)) {
        // A workload may write any value as a list of one item.
        let item = value.get_ref().get(0).unwrap_or(value);
        let pairs = item.get_ref().as_str().unwrap_or_default();
        if masked(pairs) != pairs {
            shown.replace_range(item.span(), &toml::Value::from(masked(pairs)).to_string());
        }
    }
    let masked_line = |line: &str| match line.split_once('#') {
        Some((code, comment)) if comment.contains(KAFKA_PROPERTIES) => {
            format!("{code}#{}", masked(comment))
        }
        _ => line.to_owned(),
    };
    shown.split('\n').map(masked_line).collect::<Vec<_>>().join("\n")
}

fn last_word(key: &str) -> &str {
    key.rsplit('.').next().unwrap_or(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_secrets_among_pairs_are_masked() {
        assert_eq!(
            masked("a.token.ms=1,ssl.key.password = x=y,b.apiKey=z,c.keys=true"),
            "a.token.ms=1,ssl.key.password =(hidden),b.apiKey=(hidden),c.keys=true"
        );
        assert_eq!(
            masked("a.password.retries=x,b.key.password=12"),
            "a.password.retries=(hidden),b.key.password=(hidden)"
        );
    }

    #[test]
    fn a_value_with_a_login_is_masked_and_a_plain_address_is_not() {
        for value in ["https://me:pw@h/x", "s3://t0ken@h", "me:p/w=@x@h:1", "a:b://me:pw@h?c=d"] {
            let pairs = format!("kafka_properties=a=1,b.url={value},c=2");
            assert_eq!(masked(&pairs), "kafka_properties=a=1,b.url=(hidden),c=2");
        }
        let plain = "a.url=https://h:1/x,b=ops@example.com,c.voters=1@h:9093";
        assert_eq!(masked(plain), plain);
    }

    #[test]
    fn a_workload_loses_only_its_secrets_in_any_form_of_toml() {
        for form in [
            "# key = 1\n[cluster]\nkafka_properties = VALUE # ours\nbrokers = 3\n",
            "cluster.'kafka_properties'=[\n  VALUE,\n]",
            "cluster = { kafka_properties = VALUE, brokers = 3 }\r\n",
        ] {
            let with = |value: &str| form.replace("VALUE", value);
            for value in ["'a=1,b.password=x#y'", "\"\"\"\na=1,b.pass\\u0077ord=x\"\"\""] {
                assert_eq!(masked_workload(&with(value)), with("\"a=1,b.password=(hidden)\""));
            }
            assert_eq!(masked_workload(&with("'a=1'")), with("'a=1'"));
        }
        assert!(!masked_workload("# kafka_properties = 'b.password=hunter2'").contains("hunter2"));
    }
}
