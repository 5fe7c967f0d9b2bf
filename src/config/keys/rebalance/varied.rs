//! The keys of `[group]` that `[matrix]` may vary.

use std::time::Duration;

use super::group::{Drain, Fencing, Group, Policy};
use crate::config::keys::factor::{Factor, Level, Said, setting};
use crate::config::keys::replication::factors::Factors;
use crate::config::keys::table::{Described, ReadLists, Row, Table};
use crate::config::keys::values::Values as _;

/// Declares the keys of the group that may be varied, in the order in which cells nest.
macro_rules! varied {
    ($( $field:ident: $T:ty = $heading:literal $(said $said:ident)?; )*) => {
        /// The values of each varied group key. Every list holds at least one value and none twice.
        #[derive(Clone, Debug, PartialEq)]
        pub struct Varied {
            $(
                #[doc = concat!("The values of `group.", stringify!($field), "`.")]
                pub $field: Vec<$T>,
            )*
        }

        impl Varied {
            /// Reads the lists from `reader`.
            ///
            /// # Errors
            /// The first value that is not allowed.
            pub fn read<R: ReadLists>(reader: &R) -> Result<Varied, R::Error> {
                Ok(Varied { $( $field: reader.several(stringify!($field), &Group::$field())?, )* })
            }

            /// Returns `group` with every combination of the values, the last key varying fastest.
            pub fn groups(&self, group: Group) -> Vec<Group> {
                let mut groups = vec![group];
                $(
                    let with = |group: Group| {
                        self.$field.iter().map(move |&$field| Group { $field, ..group })
                    };
                    groups = groups.into_iter().flat_map(with).collect();
                )*
                groups
            }

            /// Returns whether the matrix lists more than one value for the group key `name`.
            pub fn varies(&self, name: &str) -> bool {
                let counts = [$( (stringify!($field), self.$field.len()) ),*];
                counts.iter().any(|&(key, count)| key == name && count > 1)
            }

            /// Returns every key with its value, as stored in a result.
            pub fn described(&self) -> Described {
                let mut described = Described::new();
                $(
                    let known = Group::$field().values;
                    let values = self.$field.iter().map(|value| known.described(value));
                    described.insert(stringify!($field).to_owned(), values.collect::<Vec<_>>().into());
                )*
                described
            }
        }

        impl Table for Varied {
            const NAME: &'static str = "matrix";
            const KEYS: &'static [&'static str] = &[$( stringify!($field) ),*];

            fn rows() -> Vec<Row> {
                vec![$( Row::several(
                    stringify!($field),
                    concat!("Values of group.", stringify!($field), " to compare."),
                    &Group::$field(),
                ) ),*]
            }
        }

        /// The group settings that distinguish the cells of a matrix (factors), in the order in
        /// which they appear in a cell's name.
        pub(super) const FACTORS: &[Factor<Factors>] = &[$(
            Factor {
                $( in_name: Said::$said, in_words: Said::$said, )?
                ..setting(stringify!($field), Level::Group, $heading, $heading, |factors| {
                    factors.group.get(stringify!($field)).cloned().unwrap_or_default()
                })
            }
        ),*];
    };
}

varied! {
    session_timeout: Duration = "session";
    heartbeat_interval: Duration = "heartbeat";
    followup_poll: Duration = "poll";
    max_delay: Duration = "delay";
    drain: Drain = "drain";
    fencing: Fencing = "fencing";
    // Policy names are clear without a `policy=` before them.
    policy: Policy = "policy" said Plain;
}

/// Returns the value in `group` of each key that `[matrix]` may vary, as text by key, which is how
/// results store them.
pub fn factors(group: &Group) -> std::collections::BTreeMap<String, String> {
    let written = group.written().into_iter().filter(|(key, _)| Varied::KEYS.contains(key));
    written.map(|(key, value)| (key.to_owned(), plain(&value))).collect()
}

fn plain(value: &crate::config::keys::units::Scalar) -> String {
    use crate::config::keys::units::Scalar;
    match value {
        Scalar::Text(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_all_combinations_the_policy_varying_fastest() {
        let one = Group::plain();
        let mut varied = Varied {
            session_timeout: vec![one.session_timeout],
            heartbeat_interval: vec![Duration::from_millis(10), Duration::from_millis(100)],
            followup_poll: vec![one.followup_poll],
            max_delay: vec![one.max_delay],
            drain: vec![one.drain],
            fencing: vec![one.fencing],
            policy: vec![Policy::Eager, Policy::CoopDeferred],
        };
        let told = |varied: &Varied| -> Vec<(u128, Policy)> {
            let groups = varied.groups(one);
            groups.iter().map(|one| (one.heartbeat_interval.as_millis(), one.policy)).collect()
        };
        use Policy::{CoopDeferred, Eager};
        assert_eq!(
            told(&varied),
            [(10, Eager), (10, CoopDeferred), (100, Eager), (100, CoopDeferred)]
        );
        assert!(varied.varies("policy") && varied.varies("heartbeat_interval"));
        varied.policy.truncate(1);
        assert!(!varied.varies("policy") && !varied.varies("drain"));
        let factors = factors(&varied.groups(one)[0]);
        assert_eq!((&*factors["policy"], &*factors["heartbeat_interval"]), ("eager", "10ms"));
        assert_eq!(factors.len(), Varied::KEYS.len());
    }
}
