//! The description of an API: its key, its versions and the listener that serves it.

use std::fmt;

use super::ApiKey;

/// An inclusive range of versions of one API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct VersionRange {
    /// First version.
    pub min: i16,
    /// Last version.
    pub max: i16,
}

impl VersionRange {
    /// Returns whether `version` lies in this range.
    pub fn contains(self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }
}

/// The two kinds of port a cluster listens on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Listener {
    /// A broker's port, to which clients and followers connect.
    Broker,
    /// A controller's port, to which brokers and the tools that create topics connect.
    Controller,
}

/// Which listeners serve an API.
#[derive(Clone, Copy, Debug)]
pub(super) enum Served {
    Broker,
    Controller,
    Both,
    /// ackmark only sends the request, to other clusters.
    Neither,
    /// Brokers serve every version, and the controller serves this version and later ones.
    ControllerFrom(i16),
}

/// The key, versions and listeners of one API, as declared in that API's file in `apis`. The
/// version ranges are from spec/kafka-wire.md 1.2.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spec {
    pub(super) code: i16,
    codec: VersionRange,
    flexible_from: i16,
    served: Served,
    /// The lowest version that ApiVersions lists, or `None` if the API is not listed.
    advertised_from: Option<i16>,
    has_plain_response_header: bool,
}

/// Returns the versions from `min` to `max`.
pub(super) const fn versions(min: i16, max: i16) -> VersionRange {
    VersionRange { min, max }
}

impl Spec {
    /// Describes the API whose key is `code`. `codec` is the range of versions that can be encoded
    /// and decoded, and `flexible_from` is the first version with compact lengths and tagged
    /// fields.
    pub(super) const fn new(
        code: i16,
        codec: VersionRange,
        flexible_from: i16,
        served: Served,
    ) -> Spec {
        let advertised_from = Some(codec.min);
        Spec {
            code,
            codec,
            flexible_from,
            served,
            advertised_from,
            has_plain_response_header: false,
        }
    }

    /// Lists the API in ApiVersions from this version on, even though versions below the codec's
    /// range are rejected.
    pub(super) const fn advertised_from(self, advertised_from: i16) -> Spec {
        Spec { advertised_from: Some(advertised_from), ..self }
    }

    /// Omits the API from ApiVersions, although it is served.
    pub(super) const fn unlisted(self) -> Spec {
        Spec { advertised_from: None, ..self }
    }

    /// Marks the API as one whose response header never has tagged fields.
    pub(super) const fn with_plain_response_header(self) -> Spec {
        Spec { has_plain_response_header: true, ..self }
    }
}

impl ApiKey {
    /// Looks up the API by its key on the wire.
    #[inline]
    pub fn from_code(code: i16) -> Option<ApiKey> {
        ApiKey::ALL.iter().copied().find(|api| api.code() == code)
    }

    /// Returns the key on the wire.
    pub fn code(self) -> i16 {
        self.spec().code
    }

    /// Returns the versions this module can encode and decode.
    pub fn codec_range(self) -> VersionRange {
        self.spec().codec
    }

    /// Returns the versions `listener` serves; `None` if it does not serve the API at all.
    pub fn served_range(self, listener: Listener) -> Option<VersionRange> {
        let all = self.codec_range();
        match (self.spec().served, listener) {
            (Served::Both, _)
            | (Served::Broker | Served::ControllerFrom(_), Listener::Broker)
            | (Served::Controller, Listener::Controller) => Some(all),
            (Served::ControllerFrom(min), Listener::Controller) => {
                Some(VersionRange { min, ..all })
            }
            (Served::Neither, _)
            | (Served::Broker, Listener::Controller)
            | (Served::Controller, Listener::Broker) => None,
        }
    }

    /// Returns the versions `listener` lists in ApiVersions.
    pub fn advertised_range(self, listener: Listener) -> Option<VersionRange> {
        let (served, listed_from) = (self.served_range(listener)?, self.spec().advertised_from?);
        // Versions below those that can be decoded (see `advertised_from`) are advertised only if
        // the listener serves every version that can be decoded.
        let is_whole = served == self.codec_range();
        let min = if is_whole { listed_from } else { served.min };
        Some(VersionRange { min, max: served.max })
    }

    /// Returns whether `version` has compact lengths and tagged fields.
    pub fn is_flexible(self, version: i16) -> bool {
        version >= self.spec().flexible_from
    }

    /// Returns whether the response header has tagged fields.
    pub(super) fn has_flexible_response_header(self, version: i16) -> bool {
        !self.spec().has_plain_response_header && self.is_flexible(version)
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
