//! Reads a workload's TOML into a `Workload`, and checks its keys against each other. Each key's
//! own limits are in its key table.

use std::path::Path;

use serde::Deserialize;
use toml::Spanned;

use crate::config::difference::Differences;
use crate::config::keys::defaults;
use crate::config::keys::rebalance::group::{Group, OffsetsTopic};
use crate::config::keys::rebalance::varied::Varied;
use crate::config::keys::replication::election::ElectionConfig;
use crate::config::keys::replication::load::FlushTable;
use crate::config::keys::replication::matrix::RECORD_BYTES_MIN;
use crate::config::keys::table::Table;
use crate::config::read::{ConfigError, Field, Source};
use crate::config::typed::{Known, MatrixReader, Raw, RawLists, Reader};
use crate::config::units::Scalar;
use crate::config::workload::limits::BATCH_OVERHEAD_BYTES;
use crate::config::{election, units};
use crate::kafka::types::{Acks, DurabilityMode, FetchMode, Replication, UncleanRecovery};

use super::fault::{self, RawFault};
use super::group::{self, GroupExperiment, RawGroup, RawGroupEvent};
use super::part::{self, RawPart};
use super::{Cluster, CommitRouteChoice, Load, Matrix, Mode, Note, Pacing, Retry, Workload};
use super::{kafka, unknown_keys};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawWorkload {
    name: Field,
    #[serde(default)]
    cluster: Raw<Cluster>,
    #[serde(default)]
    election: Raw<ElectionConfig>,
    #[serde(default)]
    load: Raw<Load>,
    #[serde(default)]
    matrix: RawLists<Varying>,
    #[serde(default)]
    flush: Raw<FlushTable>,
    #[serde(default)]
    fault: Vec<Spanned<RawFault>>,
    group: Option<Raw<Group>>,
    #[serde(default)]
    offsets_topic: Raw<OffsetsTopic>,
    #[serde(default)]
    group_event: Vec<Spanned<RawGroupEvent>>,
    #[serde(default)]
    part: Vec<Spanned<RawPart>>,
}

/// The marker type for the keys of `[matrix]`, including those of the consumer group.
struct Varying;

impl Known for Varying {
    fn keys() -> Vec<String> {
        let keys = Matrix::KEYS.iter().chain(Varied::KEYS);
        keys.map(|&key| key.to_owned()).collect()
    }
}

/// Returns the error that deserialising the workload `text` gives. For an unknown key, this error
/// lists the accepted keys instead of suggesting one.
#[cfg(test)]
pub(super) fn error_without_suggestion(text: &str) -> Option<String> {
    let raw = Source::new(Path::new("w.toml"), text).raw::<RawWorkload>();
    raw.err().map(|error| error.to_string())
}

pub(super) fn read(file: &Path, text: &str) -> Result<Workload, ConfigError> {
    let source = Source::new(file, text);
    let raw = source.raw::<RawWorkload>().map_err(|error| match unknown_keys::find(text) {
        Some((position, problem)) => source.error_at(position, problem),
        None => error,
    })?;
    let name = source.needed("name", &raw.name, folder_name)?;
    let election = Reader { source: &source, prefix: "election.", raw: &raw.election };
    let cluster = cluster(&source, &raw.cluster, election::checked(&election)?)?;
    let offsets_topic = group::offsets_topic(&source, &raw.offsets_topic, &cluster)?;
    let mut cluster = Cluster { offsets_topic, ..cluster };
    let load = load(&source, &raw, &cluster)?;
    if load.batch_bytes > cluster.message_bytes_max {
        let problem =
            format!("must be at most cluster.message_bytes_max, {}", cluster.message_bytes_max);
        let batch_bytes = ("load.batch_bytes", &raw.load.get("batch_bytes"));
        let shown = units::show_size(load.batch_bytes as u64);
        let limit = raw.cluster.get("message_bytes_max");
        return Err(source.clash(batch_bytes, shown, problem, (MESSAGE_LIMIT, &limit)));
    }
    let matrix = matrix(&source, &raw, &cluster, &load)?;
    let is_set = |key: &str| {
        raw.cluster.get(key).is_some()
            || (Matrix::KEYS.contains(&key) && raw.matrix.get(key).is_some())
    };
    let preset_keys = matrix.presets.iter().flat_map(|preset| preset.keys());
    cluster.preset_overrides = preset_keys.filter(|key| is_set(key)).collect();
    cluster.is_log_layout_set =
        matrix.presets.contains(&super::Preset::Fast) && is_set("log_layout");
    let acks = raw.matrix.get("acks");
    if matrix.pacings.contains(&Pacing::Closed) && matrix.acks.contains(&Acks::None) {
        let problem =
            "must not list 0 when load.mode = \"closed\": a closed loop waits for responses";
        let mut listed = acks.iter().flat_map(Spanned::get_ref);
        let is_zero =
            |value: &&Spanned<Scalar>| units::choice(&[("0", ())])(value.get_ref()).is_ok();
        let span = listed.find(is_zero).map_or(0..0, Spanned::span);
        return Err(source.refused("matrix.acks", span, 0, problem));
    }
    let is_share = |pacing: &Pacing| matches!(pacing, Pacing::Share { .. });
    if matrix.pacings.iter().any(is_share) && matrix.acks.contains(&Acks::None) {
        let problem = "must not list 0 when matrix.rate lists percentages: without responses, the highest \
             sustained rate cannot be found";
        let span = acks.as_ref().map_or(0..0, Spanned::span);
        return Err(source.refused("matrix.acks", span, "[…]", problem));
    }
    check_routes(&source, &raw.cluster, &cluster, &matrix)?;
    check_republish(&source, &raw, &matrix)?;
    let group = group(&source, &raw, &load)?;
    let is_of_nodes = |fault: &&Spanned<RawFault>| !group::is_of_members(fault.get_ref());
    let of_nodes = raw.fault.iter().filter(is_of_nodes);
    let premises =
        (group.is_some(), matrix.replications.iter().any(|replication| replication.has_store()));
    let faults = fault::faults(&source, of_nodes, (&cluster, &load), premises)?;
    let parts = part::read(&source, &raw.part)?;
    let mut workload = Workload {
        name,
        cluster,
        load,
        matrix,
        faults,
        group,
        notes: part::note(&parts).into_iter().collect(),
        parts,
        part: None,
        names_engine: is_set("engine"),
        names_in_flight: raw.load.get("in_flight_max").is_some(),
        differences: Differences::default(),
    };
    kafka::apply_defaults(&mut workload, |key| match key.split_once('.') {
        Some(("load", key)) => raw.load.get(key).is_some(),
        Some((_, key)) => raw.cluster.get(key).is_some(),
        None => false,
    });
    if let (Some(problem), Some(list)) = (kafka::problem(&workload), raw.matrix.get("system")) {
        return Err(source.refused("matrix.system", list.span(), "[…]", problem));
    }
    if raw.cluster.get("unclean_recovery").is_some() {
        workload.notes.extend(strategy_note(&workload).map(Note::Setting));
    }
    workload.notes.extend(fetch_depth_note(&workload).map(Note::Setting));
    let reader = Reader { source: &source, prefix: "cluster.", raw: &raw.cluster };
    super::distance::check(&reader, &workload)?;
    super::distance::check_timeouts(&reader, &workload)?;
    let initial_delay = workload.group.as_ref().and_then(GroupExperiment::initial_delay_note);
    workload.notes.extend(initial_delay.map(Note::Setting));
    let reader = Reader { source: &source, prefix: "load.", raw: &raw.load };
    super::backlog::check(&reader, &workload)?;
    check_write_limit(&reader, &workload)?;
    super::producers::check(&reader, &workload)?;
    workload.load.samples = super::producers::samples(&reader, &workload)?;
    Ok(workload)
}

/// Checks that `load.write_bytes_max` ends only a load at maximum throughput, and none in which
/// something else has to happen.
fn check_write_limit(reader: &Reader<'_, Load>, workload: &Workload) -> Result<(), ConfigError> {
    let load = &workload.load;
    let has_events = !workload.faults.is_empty()
        || workload.group.is_some()
        || load.backlog_bytes > 0
        || load.until_steady;
    if load.write_bytes_max == 0 || (load.mode == Mode::Max && !has_events) {
        return Ok(());
    }
    let problem = "needs load.mode = \"max\", without faults, a group, a backlog or a steady state";
    let shown = units::show_size(load.write_bytes_max);
    Err(reader.clash("write_bytes_max", shown, "mode", problem.to_owned()))
}

/// Returns a note if the workload sets a `fetch_depth` that no cell uses.
fn fetch_depth_note(workload: &Workload) -> Option<String> {
    let depth = workload.cluster.fetch_depth;
    let is_unused = depth > 1
        && workload.cells().iter().map(|cell| &cell.cluster).all(|cluster| {
            FetchMode::of(cluster.fetch_pipeline, cluster.replication, depth) == FetchMode::Polled
        });
    is_unused.then(|| {
        format!(
            "cluster.fetch_depth = {depth} has no effect: it needs fetch_pipeline = \"pipelined\" \
             and replication = \"direct\""
        )
    })
}

/// Returns a note if the unclean recovery strategy has no effect during some part of the run.
fn strategy_note(workload: &Workload) -> Option<String> {
    let ElectionConfig { elr_level, compat, unclean_recovery_manager } = workload.cluster.election;
    let levels = workload.faults.iter().filter_map(|fault| fault.kind.elr_level());
    let (strategy, level) = (workload.cluster.unclean_recovery, levels.fold(elr_level, i16::min));
    let warning = strategy.warning(level, compat, unclean_recovery_manager)?;
    let state = if strategy == UncleanRecovery::Proactive { "on" } else { "off" };
    Some(format!("{warning} (it is {state} in this run)"))
}

/// Reads the consumer group, if the workload has `[group]`. Without that table, any group key or
/// event is an error.
fn group(
    source: &Source<'_>,
    raw: &RawWorkload,
    load: &Load,
) -> Result<Option<GroupExperiment>, ConfigError> {
    if let Some(typed) = &raw.group {
        let lists = raw.matrix.within("");
        let events = &raw.group_event;
        let raw = RawGroup { group: typed, lists, events, faults: &raw.fault };
        return group::read(source, &raw, load).map(Some);
    }
    let problem = "has no effect without a table [group]";
    for key in Varied::KEYS {
        if let Some(list) = raw.matrix.get(key) {
            let key = format!("matrix.{key}");
            return Err(source.refused(&key, list.span(), "[…]", problem));
        }
    }
    let of_members = raw.fault.iter().filter(|fault| group::is_of_members(fault.get_ref()));
    let target = of_members.filter_map(|fault| fault.get_ref().target.as_ref()).next();
    match (raw.group_event.first(), target) {
        (Some(event), _) => Err(source.refused("group_event", event.span(), "{…}", problem)),
        (None, Some(target)) => {
            let (key, value) = ("fault.target", target.get_ref());
            Err(source.refused(key, target.span(), value, "needs a table [group]"))
        }
        (None, None) => Ok(None),
    }
}

/// Checks that a fixed `commit_route` is allowed in every durability mode of the matrix.
fn check_routes(
    source: &Source<'_>,
    raw: &Raw<Cluster>,
    cluster: &Cluster,
    matrix: &Matrix,
) -> Result<(), ConfigError> {
    let CommitRouteChoice::Fixed(route) = cluster.commit_route else { return Ok(()) };
    let Some(written) = raw.get("commit_route") else { return Ok(()) };
    for mode in &matrix.durabilities {
        let allowed = defaults::commit_routes(*mode);
        if !allowed.contains(&route) {
            let names: Vec<&str> = allowed.iter().map(|route| route.name()).collect();
            let problem = format!("durability {mode} takes {} or by-mode", names.join(", "));
            let (key, value) = ("cluster.commit_route", written.get_ref());
            return Err(source.refused(key, written.span(), value, problem));
        }
    }
    Ok(())
}

/// Rejects the `republish` values `comprehensive` and `optimized` under `replication =
/// "remote-wal"`. They need every object to be announced to all brokers, which only
/// `remote-wal-topic` does.
fn check_republish(
    source: &Source<'_>,
    raw: &RawWorkload,
    matrix: &Matrix,
) -> Result<(), ConfigError> {
    let needs_topic = matrix.republishes.iter().find(|republish| republish.needs_topic());
    let hears = !matrix.replications.contains(&Replication::RemoteWal);
    let Some(republish) = needs_topic.filter(|_| !hears) else { return Ok(()) };
    let listed = raw.matrix.get("republish").map(|list| ("matrix.republish", list.span()));
    let single = raw.cluster.get("republish").map(|value| ("cluster.republish", value.span()));
    let (key, span) = listed.or(single).unwrap_or(("cluster.republish", 0..0));
    let problem = "needs \"remote-wal-topic\" as the replication: under \"remote-wal\" a new leader does \
         not learn which bucket is lost";
    Err(source.refused(key, span, format!("{:?}", republish.name()), problem))
}

fn folder_name(value: &Scalar) -> Result<String, String> {
    let name = units::text(value)?;
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if !name.is_empty() && name.len() <= 100 && name.chars().all(allowed) && !name.starts_with('.')
    {
        return Ok(name);
    }
    Err("must be 1 to 100 letters, digits, - _ or ., not starting with .: it names a folder"
        .to_owned())
}

const MESSAGE_LIMIT: &str = "cluster.message_bytes_max";

fn cluster(
    source: &Source<'_>,
    raw: &Raw<Cluster>,
    election: ElectionConfig,
) -> Result<Cluster, ConfigError> {
    let reader = Reader { source, prefix: "cluster.", raw };
    let cluster = Cluster { election, ..Cluster::read(&reader)? };
    let (factor, brokers) = (cluster.replication_factor, cluster.brokers);
    if factor > brokers {
        let problem = format!("must be at most cluster.brokers, which is {brokers}");
        return Err(reader.clash("replication_factor", factor.to_string(), "brokers", problem));
    }
    if cluster.min_isr > factor {
        let problem = format!("must be at most cluster.replication_factor, which is {factor}");
        let shown = cluster.min_isr.to_string();
        return Err(reader.clash("min_isr", shown, "replication_factor", problem));
    }
    if cluster.heartbeat_interval >= cluster.session_timeout {
        let [own, other] =
            [cluster.heartbeat_interval, cluster.session_timeout].map(units::show_duration);
        let problem = format!("must be shorter than cluster.session_timeout, which is {other}");
        return Err(reader.clash("heartbeat_interval", own, "session_timeout", problem));
    }
    let message = cluster.message_bytes_max;
    if cluster.segment_bytes < message as u64 {
        let problem = format!("must hold one batch of {MESSAGE_LIMIT}, {message} bytes");
        let shown = units::show_size(cluster.segment_bytes);
        return Err(reader.clash("segment_bytes", shown, "message_bytes_max", problem));
    }
    Ok(cluster)
}

/// Reads `[load]`, and chooses the default of `retry`.
///
/// With faults, failures are expected, so batches that were certainly not appended are retried. An
/// idempotent producer that gave a batch up would leave a gap after which nothing is appended, so
/// it retries every batch. If `matrix.idempotent` compares both kinds, the non-idempotent producers
/// retry every batch too.
fn load(
    source: &Source<'_>,
    workload: &RawWorkload,
    cluster: &Cluster,
) -> Result<Load, ConfigError> {
    let raw = &workload.load;
    let has_faults = !workload.fault.is_empty();
    let reader = Reader { source, prefix: "load.", raw };
    let mut load = Load::read(&reader)?;
    super::steady::resolve(&reader, &mut load, has_faults || workload.group.is_some())?;
    let listed = workload.matrix.get("idempotent");
    let is_set = |value: &Spanned<Scalar>| units::flag(value.get_ref()) == Ok(true);
    let is_idempotent = load.idempotent || listed.iter().flat_map(Spanned::get_ref).any(is_set);
    if raw.get("warmup").is_none() {
        load.warmup = load.warmup.min(load.duration);
    }
    if raw.get("retry").is_none() {
        load.retry = match (is_idempotent, has_faults) {
            (true, _) => Retry::UntilAcknowledged,
            (false, true) => Retry::IfRefused,
            (false, false) => load.retry,
        };
    }
    if is_idempotent && load.retry != Retry::UntilAcknowledged {
        let name = Retry::ALL.iter().find(|(_, retry)| *retry == load.retry);
        let shown = name.map_or("", |(name, _)| name).to_owned();
        let problem = "must be \"until-acknowledged\" where producers are idempotent".to_owned();
        return Err(reader.clash("retry", shown, "idempotent", problem));
    }
    // With retention, a longer warm-up is allowed, because logs may need it to reach their limit.
    if load.warmup > load.duration && cluster.retention_bytes.is_none() {
        let [own, other] = [load.warmup, load.duration].map(units::show_duration);
        let problem = format!(
            "the warm-up is longer than the run; must be at most load.duration, which is {other}, \
             unless cluster.retention_bytes is set"
        );
        return Err(reader.clash("warmup", own, "duration", problem));
    }
    Ok(load)
}

fn matrix(
    source: &Source<'_>,
    raw: &RawWorkload,
    cluster: &Cluster,
    load: &Load,
) -> Result<Matrix, ConfigError> {
    let length = |key: String| raw.matrix.get(&key).map(|list| (key, list.get_ref().len()));
    let lists: Vec<_> = Varying::keys().into_iter().filter_map(length).collect();
    super::limits::check_cells(&lists, load.repeats)
        .map_err(|problem| source.absent("matrix", problem))?;
    record_size(source, raw, cluster.message_bytes_max)?;
    let unpaced = unpaced(source, raw, load.mode)?;
    let flush = Reader { source, prefix: "flush.", raw: &raw.flush };
    let flush = FlushTable::read(&flush)?.flush();
    let reader = MatrixReader {
        source,
        lists: &super::byte_rates::in_records(source, raw.matrix.within::<Matrix>(""))?,
        elsewhere: (
            Reader { source, prefix: "cluster.", raw: &raw.cluster },
            Reader { source, prefix: "load.", raw: &raw.load },
        ),
    };
    let mut matrix = Matrix { flush, ..Matrix::read(&reader)? };
    if raw.matrix.get("isr_expand").is_none() {
        matrix.isr_expands = vec![defaults::isr_expand(&cluster.election)];
    }
    for mode in &mut matrix.durabilities {
        if let DurabilityMode::PageCacheFlush(thresholds) = mode {
            *thresholds = flush;
        }
    }
    for pacing in &mut matrix.pacings {
        if let Pacing::Open { arrival, .. } | Pacing::Share { arrival, .. } = pacing {
            *arrival = load.arrival;
        }
    }
    matrix.pacings = unpaced.map_or(matrix.pacings, |unpaced| vec![unpaced]);
    Ok(matrix)
}

/// Checks that a record fits into one batch, leaving room for the batch header and the record's
/// framing.
fn record_size(
    source: &Source<'_>,
    raw: &RawWorkload,
    message_bytes_max: usize,
) -> Result<(), ConfigError> {
    let most = (message_bytes_max as u64).saturating_sub(BATCH_OVERHEAD_BYTES);
    let allowed = units::size_in(RECORD_BYTES_MIN..=most);
    let key = "matrix.record_bytes";
    if let Some(list) = raw.matrix.get("record_bytes") {
        return source.list_or(key, &Some(list), Vec::new(), allowed).map(|_| ());
    }
    let shown = units::show_size(Matrix::record_bytes().default as u64);
    allowed(&Scalar::Text(shown.clone())).map(|_| ()).map_err(|problem| {
        let limit = raw.cluster.get("message_bytes_max");
        source.clash((key, &None), shown, problem, (MESSAGE_LIMIT, &limit))
    })
}

/// Returns the pacing of a `closed` or `max` load, or `None` for an open loop. Setting a rate or an
/// arrival process in those modes is an error.
fn unpaced(
    source: &Source<'_>,
    raw: &RawWorkload,
    mode: Mode,
) -> Result<Option<Pacing>, ConfigError> {
    let pacing = match mode {
        Mode::Open => return Ok(None),
        Mode::Closed => Pacing::Closed,
        Mode::Max => Pacing::Max,
    };
    let problem = format!("has no effect when load.mode = \"{}\"", pacing.mode_name());
    if let Some(list) = raw.matrix.get("rate") {
        return Err(source.refused("matrix.rate", list.span(), "[…]", problem));
    }
    if let Some(arrival) = raw.load.get("arrival") {
        return Err(source.refused("load.arrival", arrival.span(), arrival.get_ref(), problem));
    }
    Ok(Some(pacing))
}
