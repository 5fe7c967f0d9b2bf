//! The location of buckets: a folder, or the URL of an S3-compatible service.

use std::fmt;
use std::path::{Path, PathBuf};

const SCHEME: &str = "s3://";
/// The placeholder for the zone's name in a URL.
const ZONE: &str = "{zone}";

/// Where a cluster's buckets are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StorePlace {
    /// A local folder, which holds one subfolder per zone.
    Folder(PathBuf),
    /// Buckets of an S3-compatible service.
    S3(BucketUrl),
}

/// `s3://BUCKET/PREFIX?endpoint=URL&region=NAME`, of which only the bucket is required. The zone's
/// name replaces `{zone}` or, without that placeholder, follows the prefix.
///
/// The URL holds no secrets: clients take credentials from the environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketUrl {
    /// The bucket's name.
    pub bucket: String,
    /// The prefix of all object keys; may be empty.
    pub prefix: String,
    /// The service's URL. If `None`, the environment's endpoint or AWS itself is used.
    pub endpoint: Option<String>,
    /// The region. If `None`, the environment's region is used.
    pub region: Option<String>,
}

impl BucketUrl {
    /// The error message for an invalid URL.
    pub const ALLOWED: &str = "must be s3://BUCKET/PREFIX?endpoint=URL&region=NAME, of which all but \
                               the bucket may be left out; credentials come from the environment";

    /// Returns whether `text` starts with `s3://`, and so is meant as a bucket URL rather than a
    /// folder.
    pub fn is_meant(text: &str) -> bool {
        text.starts_with(SCHEME)
    }

    /// Parses a bucket URL.
    ///
    /// # Errors
    /// The message [`BucketUrl::ALLOWED`], if `text` is not a valid bucket URL.
    pub fn read(text: &str) -> Result<BucketUrl, String> {
        BucketUrl::read_strictly(text).ok_or_else(|| BucketUrl::ALLOWED.to_owned())
    }

    fn read_strictly(text: &str) -> Option<BucketUrl> {
        let text = text.strip_prefix(SCHEME)?;
        let (place, options) = text.split_once('?').unwrap_or((text, ""));
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        let is_name = |name: &str, others: &str| {
            name.replace(ZONE, "").chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
        };
        let mut url = BucketUrl {
            bucket: bucket.to_owned(),
            prefix: prefix.trim_matches('/').to_owned(),
            endpoint: None,
            region: None,
        };
        for option in options.split('&').filter(|option| !option.is_empty()) {
            let (place, value) = match option.split_once('=')? {
                // `is_endpoint` rejects a user name and password before the host, which would end
                // up in result files.
                ("endpoint", url_of) if is_endpoint(url_of) => (&mut url.endpoint, url_of),
                ("region", name) if is_name(name, "-") => (&mut url.region, name),
                _ => return None,
            };
            *place = Some(value.to_owned());
        }
        let is_right = !bucket.is_empty() && is_name(bucket, ".-_") && is_name(prefix, "./-_");
        let has_zone = bucket.contains(ZONE) || prefix.contains(ZONE);
        is_right.then(|| if has_zone { url } else { url.within(ZONE) })
    }

    /// Returns the same bucket, with `folder` appended to the prefix.
    fn within(&self, folder: &str) -> BucketUrl {
        let prefix = format!("{}/{folder}", self.prefix);
        BucketUrl { prefix: prefix.trim_matches('/').to_owned(), ..self.clone() }
    }

    /// Returns this URL with the last component of `folder`, a benchmark run's output folder,
    /// appended to the key prefix.
    pub fn of_run(&self, folder: &Path) -> BucketUrl {
        self.within(&folder.file_name().unwrap_or_default().to_string_lossy())
    }

    /// Returns this URL with the last two components of `folder` appended to the key prefix: the
    /// name of a benchmark run's output folder, and that of its subfolder.
    pub fn in_run(&self, folder: &Path) -> BucketUrl {
        self.of_run(folder.parent().unwrap_or(folder)).of_run(folder)
    }

    /// Returns the bucket of a zone.
    pub fn of_zone(&self, zone: &str) -> BucketUrl {
        let [bucket, prefix] = [&self.bucket, &self.prefix].map(|part| part.replace(ZONE, zone));
        BucketUrl { bucket, prefix, ..self.clone() }
    }
}

fn is_endpoint(url: &str) -> bool {
    let host = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    host.is_some_and(|host| !host.is_empty() && !host.contains(['@', '?', '"', ' ']))
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}", self.bucket)?;
        if !self.prefix.is_empty() {
            write!(f, "/{}", self.prefix)?;
        }
        let options = [("endpoint", &self.endpoint), ("region", &self.region)];
        let given = options.into_iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        for (index, (name, value)) in given.enumerate() {
            write!(f, "{}{name}={value}", if index == 0 { '?' } else { '&' })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_written_with_the_place_of_the_zone() {
        for (text, written) in [
            ("s3://b", "s3://b/{zone}"),
            ("s3://logs.of-mine/a/b/", "s3://logs.of-mine/a/b/{zone}"),
            ("s3://wal--{zone}--x-s3?region=us-east-1", "s3://wal--{zone}--x-s3?region=us-east-1"),
            (
                "s3://b/{zone}/p?region=eu-west-1&endpoint=http://127.0.0.1:9000",
                "s3://b/{zone}/p?endpoint=http://127.0.0.1:9000&region=eu-west-1",
            ),
        ] {
            for text in [text, written] {
                assert_eq!(
                    BucketUrl::read(text).map(|url| url.to_string()),
                    Ok(written.to_owned())
                );
            }
        }
        for wrong in [
            "s3://",
            "s3:///p",
            "http://b",
            "s3://key:secret@b",
            "s3://b?endpoint=http://name:secret@host",
            "s3://b?endpoint=127.0.0.1:9000",
            "s3://b?key=secret",
            "s3://b/a b",
        ] {
            assert!(BucketUrl::read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_a_run_stores_is_in_a_folder_of_its_own_for_each_zone() {
        let of_zone = |text: &str| {
            let url = BucketUrl::read(text).expect("a good one");
            let run = Path::new("data/run");
            [url.of_run(run), url.in_run(&run.join("block"))]
                .map(|bucket| bucket.of_zone("a").to_string())
        };
        assert_eq!(of_zone("s3://b"), ["s3://b/a/run", "s3://b/a/run/block"]);
        assert_eq!(of_zone("s3://b-{zone}/p"), ["s3://b-a/p/run", "s3://b-a/p/run/block"]);
    }
}
