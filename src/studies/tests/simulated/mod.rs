//! Runs whole surveys on simulated machines. The real planner, runner, judge and summary are tested
//! against a model whose true limits are known.

mod accounts;
mod capacities;
mod clusters;
mod examples;
mod failing_shares;
mod given_topics;
mod logs;
mod machine;
mod mixing;
mod model;
mod modes;
mod observers;
mod other_work;
mod running;
mod scheduler;
mod shares;
mod staircase;
mod surveys;
mod workloads;
mod worlds;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use self::machine::Simulated;
use self::model::World;
use crate::runtime::measure::environment::OtherWork;
use crate::studies::shared::capacity::Goal;
use crate::studies::shared::disks::LocalDisks;
use crate::studies::shared::findings::verdict::ModeVerdict;
use crate::studies::shared::machine::Machine;
use crate::studies::shared::need::Need;
use crate::studies::shared::request::{Options, Request, SurveyError};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::system::System;
use crate::studies::shared::{questions, terminal_summary};
use crate::studies::survey::setup::{Only, Wishes};
use crate::studies::{survey, verdict};

/// A simulated machine, and the flags that its user gives.
#[derive(Clone, Debug)]
struct Case {
    seed: u64,
    world: World,
    need: Option<Need>,
    goal: Option<Goal>,
    budget: Duration,
    max_write: Option<u64>,
    settings: BTreeMap<String, String>,
    /// The load and the sides, if there is no `need`.
    wishes: Wishes,
    /// The user presses Ctrl-C at the first line of progress that contains these words.
    interrupted_at: Option<&'static str>,
    /// The work that the survey finds on the idle disk. The world must model its effect.
    other_work: Vec<OtherWork>,
}

struct Answer {
    machine: Simulated,
    survey: Survey,
    /// The lines of progress.
    said: Vec<String>,
    printed: String,
    /// The verdict on the first durability mode.
    mode: ModeVerdict,
}

impl Case {
    fn new(world: World, need: Option<Need>) -> Case {
        let distance =
            (world.round_trip_s > 0.0).then(|| format!("{:.0}us", 1e6 * world.round_trip_s));
        let settings: BTreeMap<_, _> =
            distance.map(|time| ("zone_rtt".to_owned(), time)).into_iter().collect();
        let budget = if need.is_some() { super::BUDGET } else { Duration::from_secs(300) };
        Case {
            seed: 0,
            world,
            need,
            goal: None,
            budget,
            max_write: None,
            settings,
            wishes: Wishes::default(),
            interrupted_at: None,
            other_work: Vec::new(),
        }
    }

    /// Returns this case with `flags` added, in the form in which a summary advises them.
    fn with(&self, flags: &str) -> Case {
        let mut case = self.clone();
        for pair in flags.split(' ').collect::<Vec<_>>().chunks(2) {
            let amount = |unit| Some(pair[1].strip_suffix(unit)?.parse::<f64>().unwrap());
            match (pair[0], pair[1].split_once('='), &mut case.need) {
                ("--set", Some((key, value)), _) => {
                    drop(case.settings.insert(key.into(), value.into()))
                }
                ("--budget", ..) => {
                    case.budget = crate::config::units::duration_from_str(pair[1]).unwrap()
                }
                ("--max-write", ..) => case.max_write = Some((1e9 * amount("GB").unwrap()) as u64),
                ("--need", _, Some(need)) => {
                    need.bytes_per_s = amount("MB/s").map_or_else(
                        || f64::from(need.record_bytes) * amount("/s").unwrap(),
                        |rate| 1e6 * rate,
                    );
                }
                _ => panic!("cannot follow {flags}"),
            }
        }
        case
    }

    /// Ends a verdict where its search for the highest rate would begin, to save time.
    fn without_search(self) -> Case {
        Case { interrupted_at: Some("the highest rate"), ..self }
    }

    fn only(mut self, part: Only) -> Case {
        self.wishes.only = vec![part];
        self
    }

    fn request(&self) -> Request {
        Request {
            directories: vec!["simulated".into()],
            budget: self.budget,
            earlier: None,
            executable: "ackmark".into(),
            options: Options {
                need: self.need.clone(),
                goal: self.goal,
                write_bytes_max: self.max_write,
                survey: self.wishes.clone(),
                settings: self.settings.clone(),
                ..Options::default()
            },
        }
    }

    fn dry_run(&self) -> String {
        let machine = Simulated::new(self.world, self.seed);
        let request = self.request();
        let disks = LocalDisks { directories: &request.directories, disks: vec![machine.disk()] };
        let preview_on = match self.need {
            Some(_) => verdict::preview::preview_on,
            None => survey::preview::preview_on,
        };
        preview_on(&request, &machine, (&machine.facts()[0], &disks), machine.free_bytes()).unwrap()
    }

    /// Runs the survey, and checks the invariants that every survey must keep.
    fn run(&self) -> Result<Answer, SurveyError> {
        let system = self.need.as_ref().map(|need| need.system);
        let request = self.request();
        let mut machine = Simulated::new(self.world, self.seed);
        machine.other_work.clone_from(&self.other_work);
        let interrupt = AtomicBool::new(false);
        let said = RefCell::new(Vec::new());
        let run_on = if self.need.is_some() { verdict::run_on } else { survey::run_on };
        let outcome = run_on(&machine, &request, &interrupt, &|line| {
            said.borrow_mut().push(line.to_owned());
            if self.interrupted_at.is_some_and(|words| line.contains(words)) {
                interrupt.store(true, Ordering::Relaxed);
            }
        })?;
        assert!(outcome.error.is_none(), "{:?}", outcome.error);
        let mut survey = outcome.survey;
        survey.record.kafka_version = (system == Some(System::Kafka)).then(|| "4.4.0".to_owned());
        if let Some(need) = &self.need {
            let limit = need.p99_ms.map(|ms| format!(" --p99 {ms}ms")).unwrap_or_default();
            let megabytes = need.bytes_per_s / 1e6;
            let mode = &need.durability[0];
            let command = format!(
                "ackmark survey /data --need {megabytes:.0}MB/s{limit} --durability {mode}"
            );
            survey.set_command(command.split(' ').map(str::to_owned));
        }
        let summary = questions::answer(&survey);
        let printed = terminal_summary::render(&survey, &summary);
        super::one_limit::assert_one_limit(&survey, &summary);
        super::doubts::assert_same_doubts(&survey, &summary);
        super::assert_fits_screen(&survey, &printed);
        let cap = self.max_write.map_or(250e9 * 3.0 / self.world.copies, |bytes| bytes as f64);
        let written = machine.state.borrow().drive.written_bytes;
        // Without disk counters, a survey cannot see the file system's extra copies, so it may
        // exceed the cap by that factor.
        let cap = if self.world.has_counters { cap } else { cap * self.world.amplification };
        assert!(written <= cap, "wrote {written:.0} of {cap} bytes\n{printed}");
        let mode = summary.verdict.and_then(|verdict| verdict.modes.into_iter().next());
        Ok(Answer {
            machine,
            survey,
            said: said.into_inner(),
            printed,
            mode: mode.unwrap_or_default(),
        })
    }
}
