//! Decides which parts of a user's file a message or a result may repeat.
//!
//! A value is repeated only under a key that is known and no secret. A malformed line can put a secret
//! into such a value or in the place of a key, so both must have the right shape too.

use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

/// This stands for a value that is not repeated.
pub(crate) const HIDDEN: &str = "(hidden)";
/// This stands for text in the place of a key that is not repeated.
pub(crate) const NO_KEY: &str = "(other)";

/// It matches a word that names a secret, the rest of its key, and the value up to the next comma.
static SECRET_PAIR: LazyLock<Regex> = LazyLock::new(|| {
    let words = r"pass(word|wd|phrase)?|pwd|secret|token|credentials?|key|jaas\.config|user\.info";
    let pair = format!(r"(?i)(?<key>({words})(?<rest>(\.[\w-]+)*?)\s*=)(?<value>[^,]*)");
    Regex::new(&pair).expect("a valid pattern")
});

/// Whether `value` is a single number, name, path or URL. Anything else may include another setting,
/// or a login within a URL.
pub(crate) fn is_word(value: &str) -> bool {
    let is_url = ["http://", "https://", "file:"].iter().any(|scheme| value.starts_with(scheme));
    value.chars().all(|c| c.is_alphanumeric() || "._-+/,~%${}".contains(c) || (is_url && c == ':'))
}

/// Whether `text` has only the characters that keys have.
pub(crate) fn is_name(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "._-[]%".contains(c))
}

/// Whether a line that consists of an unknown `key` and `rest` is surely a setting. A stray line of a
/// secret has no separator, or only the padding of base64.
pub(crate) fn is_setting(key: &str, rest: &str) -> bool {
    let value = rest.trim().strip_prefix(['=', ':']).unwrap_or_default();
    is_name(key)
        && !value.starts_with('=')
        && !value.trim_matches([' ', '"', '\'', ';', '\\']).is_empty()
}

/// Hides the secrets among `name=value` pairs that no table describes, going by their names.
pub(crate) fn masked(pairs: &str) -> String {
    let mask = |pair: &Captures<'_>| {
        // Such a key as `token.lifetime.ms` is only about a secret.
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
    SECRET_PAIR.replace_all(pairs, mask).into_owned()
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
}
