//! Opens and checks buckets at an S3-compatible service, and describes its errors.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::client::{HttpError, HttpErrorKind};
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};
use rustls::crypto::ring;

use super::{Retries, StoreError};
use crate::kafka::types::BucketUrl;

/// Credentials and endpoints from the `AWS_*` variables.
pub(super) type Environment = AmazonS3Builder;

/// The settings that name an endpoint, in order of precedence.
const ENDPOINTS: [AmazonS3ConfigKey; 2] =
    [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
/// The error for an endpoint URL that contains credentials. Such a URL is rejected because error
/// messages would reveal them.
const ENDPOINT_WITH_SECRET: &str = "AWS_ENDPOINT_URL must have no name or password before the host: \
                                    set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/// The schedule of [`Retries::ByClient`]. Its random pauses add up to about 6 s, which outlasts a
/// burst of throttling, and is also how long it takes to report an unreachable service.
const CLIENT_RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(200),
        max_backoff: Duration::from_secs(4),
        base: 2.0,
    },
    max_retries: 10,
    retry_timeout: Duration::from_secs(20),
};

/// Creates a client for the bucket at `url`, without sending a request.
///
/// # Errors
/// Fails if the configuration is invalid.
pub(super) fn open(
    environment: AmazonS3Builder,
    url: &BucketUrl,
    retries: Retries,
) -> Result<Arc<dyn ObjectStore>, StoreError> {
    Ok(Arc::new(PrefixStore::new(service(environment, url, retries)?, url.prefix.as_str())))
}

fn service(
    environment: AmazonS3Builder,
    url: &BucketUrl,
    retries: Retries,
) -> Result<AmazonS3, StoreError> {
    #[expect(deprecated, reason = "the provider with more algorithms takes much longer to build")]
    let provider = ring::default_provider();
    // This fails if a TLS crypto provider is already installed, which is fine.
    let _ = provider.install_default();
    let retry = match retries {
        Retries::ByCaller => RetryConfig { max_retries: 0, ..RetryConfig::default() },
        Retries::ByClient => CLIENT_RETRIES,
    };
    let mut builder =
        environment.with_bucket_name(&url.bucket).with_allow_http(true).with_retry(retry);
    if let Some(endpoint) = &url.endpoint {
        // The URL's endpoint overrides the environment's.
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
    }
    if let Some(region) = &url.region {
        builder = builder.with_region(region);
    }
    let mut endpoints = ENDPOINTS.iter().filter_map(|key| builder.get_config_value(key));
    if endpoints.next().is_some_and(|endpoint| endpoint.contains('@')) {
        return Err(StoreError::Failed(format!("{url}: {ENDPOINT_WITH_SECRET}")));
    }
    builder.build().map_err(|error| StoreError::Failed(format!("{url}: {}", reason(&error))))
}

/// Checks that the bucket at `url` can be listed.
///
/// # Errors
/// Fails if there are no credentials, or the service is unreachable or refuses.
pub(super) async fn check(
    environment: AmazonS3Builder,
    url: &BucketUrl,
    retries: Retries,
) -> Result<(), StoreError> {
    let failed = |why: String| StoreError::Failed(format!("{url}: {why}"));
    // Look for credentials only once, so that a user who has none is told without delay.
    if service(environment.clone(), url, Retries::ByCaller)?
        .credentials()
        .get_credential()
        .await
        .is_err()
    {
        let remedy = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        return Err(failed(format!("there are no credentials: {remedy}")));
    }
    let service = service(environment, url, retries)?;
    let listed = service.list_with_delimiter(Some(&url.prefix.as_str().into())).await;
    listed.map(drop).map_err(|error| failed(reason(&error)))
}

/// Describes `error` by its S3 error code or, without one, by the transport failure.
pub(super) fn reason(error: &object_store::Error) -> String {
    let text = error.to_string();
    let code = text.split_once("<Code>").and_then(|(_, behind)| behind.split_once("</Code>"));
    if let Some((code, _)) = code {
        return match code {
            "NoSuchBucket" => "there is no such bucket".to_owned(),
            code => format!("the service rejected the request: {code}"),
        };
    }
    let mut sources = std::iter::successors(error.source(), |&error| error.source());
    match sources.find_map(|error| error.downcast_ref::<HttpError>()).map(HttpError::kind) {
        Some(HttpErrorKind::Connect) => "cannot connect to the service".to_owned(),
        Some(HttpErrorKind::Timeout) => "the request to the service timed out".to_owned(),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::object_storage::s3_service::{BUCKET, KEY_ID, Refusals, SECRET, Service};

    #[tokio::test]
    async fn a_check_outlasts_a_slow_down_only_if_the_client_retries() {
        let service = Service::start();
        let environment =
            AmazonS3Builder::new().with_access_key_id(KEY_ID).with_secret_access_key(SECRET);
        let url = BucketUrl::read(&service.url(BUCKET)).expect("a good one").of_zone("a");
        for (retries, passes) in [(Retries::ByCaller, false), (Retries::ByClient, true)] {
            service.refuse(Refusals { listings: 1, ..Refusals::default() });
            assert_eq!(check(environment.clone(), &url, retries).await.is_ok(), passes);
        }
    }

    #[tokio::test]
    async fn what_is_missing_is_said_in_a_line() {
        let service = Service::start();
        let by = |secret: &str| {
            AmazonS3Builder::new().with_access_key_id(KEY_ID).with_secret_access_key(secret)
        };
        // Without a key, the client asks the instance metadata service.
        let nobody = "http://127.0.0.1:1";
        let unknown = AmazonS3Builder::new().with_metadata_endpoint(nobody);
        let elsewhere = by(SECRET).with_config(AmazonS3ConfigKey::S3Endpoint, nobody);
        let telling = by(SECRET).with_endpoint("http://me:secret@127.0.0.1:1");
        for (environment, url, expected) in [
            (by(SECRET), service.url(BUCKET), None),
            (elsewhere, service.url(BUCKET), None),
            (telling.clone(), service.url(BUCKET), None),
            (telling, "s3://b".to_owned(), Some(ENDPOINT_WITH_SECRET)),
            (by(SECRET), service.url("other"), Some("there is no such bucket")),
            (
                by("x"),
                service.url(BUCKET),
                Some("the service rejected the request: SignatureDoesNotMatch"),
            ),
            (
                by(SECRET),
                format!("s3://b?endpoint={nobody}"),
                Some("cannot connect to the service"),
            ),
            (
                unknown,
                service.url(BUCKET),
                Some("there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
            ),
        ] {
            let url = BucketUrl::read(&url).expect("a good one").of_zone("a");
            let checked = check(environment, &url, Retries::ByCaller).await;
            let expected = expected.map(|why| StoreError::Failed(format!("{url}: {why}")));
            assert_eq!(checked.err(), expected);
        }
    }
}
