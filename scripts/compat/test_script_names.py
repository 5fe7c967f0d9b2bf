"""The scripts that became parts of the calibration still take their released arguments."""

import subprocess
import unittest
from pathlib import Path

SCRIPTS = Path(__file__).parent.parent


class ScriptNames(unittest.TestCase):
    def test_each_passes_its_arguments_to_its_part(self) -> None:
        # An unknown trial ends the script after all else was accepted, and lists its part's trials.
        for command, trials in {
            "zone_check.py --parts paths x --data=.": "paths, controller",
            "event_check.py --set a=1 commit x --set b=2": "frequency, commit",
            "history_calibration.py --unchanged 3 --allow cpu --trials x": "none",
            "survey/agreement.py a b --only half --trials x": "none",
            "survey/hosts.py --only=x --delay-ms 2": "survey, verdict",
            "survey/long_run.py --out . --minutes 2 --trials x": "page-cache, fsync",
        }.items():
            script, *arguments = command.split()
            done = subprocess.run(
                [str(SCRIPTS / script), *arguments], capture_output=True, text=True, check=False
            )
            self.assertIn(f"--trials x: these parts have {trials}", done.stderr, command)
