//! A workload's `[[part]]` tables. Each part is a variant of the workload that `ackmark run`
//! measures after the *main part*, which is the workload without these tables.

use serde::Deserialize;
use toml::{Spanned, Table};

use super::overrides::Override;
use super::{Matrix, Note};
use crate::config::keys::table::Table as _;
use crate::config::read::{ConfigError, Field, MAY_HOLD_LOGINS, Source};
use crate::config::units::{self, Scalar};

/// The key of the array of tables.
pub(super) const KEY: &str = "part";
/// The most parts of a workload, each of which may have as many cells as a whole workload.
const PARTS_MAX: usize = 16;

/// A named variant of a workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The word that the part adds to the names of its cells.
    pub(crate) name: String,
    /// The settings in which the part differs from the main part.
    set: Vec<Override>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawPart {
    name: Field,
    #[serde(default)]
    set: Vec<Spanned<String>>,
}

pub(super) fn read(
    source: &Source<'_>,
    raw: &[Spanned<RawPart>],
) -> Result<Vec<Part>, ConfigError> {
    let mut parts: Vec<Part> = Vec::new();
    for table in raw {
        if parts.len() == PARTS_MAX {
            let problem = format!("a workload may have at most {PARTS_MAX} parts");
            return Err(source.refused(KEY, table.span(), "{…}", problem));
        }
        let RawPart { name, set } = table.get_ref();
        let unique = |value: &Scalar| part_name(value, &parts);
        let name = source.needed_in(table.span().start, "part.name", name, unique)?;
        // The value is not quoted in the error, because it may hold a password.
        let setting = |text: &Spanned<String>| {
            setting(text.get_ref()).map_err(|why| source.refused("part.set", text.span(), "…", why))
        };
        parts.push(Part { name, set: set.iter().map(setting).collect::<Result<_, _>>()? });
    }
    Ok(parts)
}

fn part_name(value: &Scalar, earlier: &[Part]) -> Result<String, String> {
    let name = units::text(value)?;
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    if !(1..=32).contains(&name.len()) || !name.chars().all(is_allowed) {
        Err("must be 1 to 32 letters, digits or hyphens".to_owned())
    } else if earlier.iter().any(|part| part.name == name) {
        Err("another part has this name".to_owned())
    } else {
        Ok(name)
    }
}

fn setting(text: &str) -> Result<Override, String> {
    let setting: Override = text.parse()?;
    let is_shared = ["name", KEY].contains(&setting.key.split('.').next().unwrap_or_default())
        || MAY_HOLD_LOGINS.contains(&setting.bare_key());
    match is_shared {
        true => Err(format!("{} must be the same in all parts", setting.key)),
        false => Ok(setting),
    }
}

/// Returns the note for the commands that measure only the main part of a workload with `parts`.
pub(super) fn note(parts: &[Part]) -> Option<Note> {
    let names: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
    let text = format!("only `ackmark run` measures the workload's parts ({})", names.join(", "));
    (!parts.is_empty()).then_some(Note::Setting(text))
}

/// Returns the TOML of the main part of the valid workload `text`.
pub(crate) fn main_text(text: &str) -> String {
    let mut document: Table = toml::from_str(text).expect("a workload is valid TOML");
    match document.remove(KEY) {
        Some(_) => document.to_string(),
        None => text.to_owned(),
    }
}

impl Part {
    /// Turns the `main` part, to which the user's `overrides` were applied, into this part.
    ///
    /// The part's own settings take precedence, except in the matrix: there the user's overrides
    /// select the cells of every part that has not removed the key.
    pub(super) fn apply(&self, main: &mut Table, overrides: &[Override]) -> Result<(), String> {
        let removes =
            |key: &str| self.set.iter().any(|own| own.value.is_empty() && own.bare_key() == key);
        let selects_cells =
            |one: &&Override| Matrix::KEYS.contains(&one.bare_key()) && !removes(one.bare_key());
        // A key that the part removes may be unset already, for example by the user.
        for one in self.set.iter().chain(overrides.iter().filter(selects_cells)) {
            one.edit(main).map_err(|why| format!("{}: {why}", one.key))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::config::cells::Cell;
    use crate::config::workload::input::Input;
    use crate::config::workload::{Pacing, Workload};

    fn ci_replication(overrides: &str) -> Result<Vec<Workload>, String> {
        let overrides: Vec<_> =
            overrides.split_whitespace().map(|text| text.parse().unwrap()).collect();
        let input = Input::shipped("ci-replication").unwrap();
        input.parts(&overrides).map_err(|error| error.to_string())
    }

    fn each<T>(overrides: &str, of: impl Fn(&Workload) -> T) -> Vec<T> {
        ci_replication(overrides).unwrap().iter().map(of).collect()
    }

    #[test]
    fn a_rate_applies_to_the_parts_with_a_fixed_rate() {
        let rate = |part: &Workload| part.matrix.pacings[0].rate_per_s();
        assert_eq!(each("", rate), [Some(500), Some(750), None]);
        for overrides in ["rate=100/s", "matrix.rate=100/s arrival=poisson"] {
            assert_eq!(each(overrides, rate), [Some(100), Some(100), None]);
        }
        assert_eq!(each("mode=closed rate=", |part| part.matrix.pacings[0])[2], Pacing::Max);
    }

    #[test]
    fn the_matrix_follows_the_user_and_other_keys_follow_the_part() {
        assert_eq!(each("", |part| part.cells().len()), [6, 3, 3]);
        assert_eq!(each("acks=1,all durability=fsync", |part| part.cells().len()), [2; 3]);
        assert_eq!(each("repeats=2", |part| part.load.repeats), [2; 3]);
        assert_eq!(each("duration=9s", |part| part.load.duration.as_millis()), [9000, 3000, 1000]);
        let warmup = |part: &Workload| part.load.warmup.as_millis();
        assert_eq!(each("duration=10s warmup=5s", warmup), [5000, 200, 0]);
        assert_eq!(each("fault.1.for=50ms", |part| part.faults.len()), [2, 0, 0]);
        assert_eq!(each("fault=", |part| part.faults.len()), [0; 3]);
        assert_eq!(each("part=", |part| part.part.clone()), [None]);
        assert_eq!(each("", |part| part.notes.len()), [0; 3]);
    }

    #[test]
    fn ci_replication_has_the_samples_for_a_p99_and_writes_at_most_5_gb() {
        let [_, healthy, maximum] = &ci_replication("").unwrap()[..] else { panic!() };
        let repeats = |part: &Workload| (part.cells().len() * part.load.repeats) as u64;
        let seconds = healthy.load.duration.as_secs_f64() * healthy.load.repeats as f64;
        assert!(750.0 * seconds > 11_000.0, "{seconds}");

        let planned = |cell: &Cell| healthy.planned_cell_bytes(cell) * healthy.load.repeats as u64;
        let of_healthy: u64 = healthy.cells().iter().map(planned).sum();
        let in_flight = (3 * maximum.load.in_flight_max * maximum.load.batch_bytes) as u64;
        let of_maximum = repeats(maximum) * (maximum.load.write_bytes_max + in_flight);
        assert_eq!(maximum.load.warmup, Duration::ZERO);
        assert!(of_healthy + of_maximum <= 5_000_000_000, "{of_healthy} + {of_maximum}");
    }

    #[test]
    fn a_bad_part_is_refused() {
        for (tables, problem) in [
            ("[[part]]\nset = []", "part.name: this key is needed"),
            ("[[part]]\nname = 'a b'", "must be 1 to 32 letters"),
            ("[[part]]\nname = 'a'\n[[part]]\nname = 'a'", "another part has this name"),
            ("[[part]]\nname = 'a'\nset = ['repeats']", "must be KEY=VALUE"),
            ("[[part]]\nname = 'a'\nset = ['name=b']", "name must be the same in all parts"),
            ("[[part]]\nname = 'a'\nset = ['kafka_properties=a.password=hush']", "the same in all"),
        ] {
            let error = Workload::from_text("w".as_ref(), &format!("name = 'w'\n{tables}"));
            let message = error.unwrap_err().to_string();
            assert!(message.contains(problem) && !message.contains("hush"), "{message}");
        }
        for (overrides, problem) in [
            ("part.1.set=['repeats=0']", "part healthy: load.repeats = 0: must be"),
            ("part.1.set=['repeat=1']", "part healthy: repeat: no such key"),
            ("part.2.set=['write_bytes_max=1GiB']", "part maximum: load.write_bytes_max"),
        ] {
            let message = ci_replication(overrides).unwrap_err();
            assert!(message.contains(problem), "{message}");
        }
    }
}
