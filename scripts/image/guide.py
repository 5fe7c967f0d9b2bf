"""The guide's commands, with the edits that a reader would make."""

import os
import re
from pathlib import Path

from processes import CheckError, output

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/guides/run-in-a-container.md"
MANIFESTS = Path("docs/deploy")


class Guide:
    def __init__(self, edits: dict[str, str]) -> None:
        """Also writes the edited manifests below the current directory."""
        self.edits = edits
        blocks = re.findall(r"```sh\n(.*?)```", self.edited(PAGE), re.DOTALL)
        self.lines = "".join(blocks).replace("\\\n", "").splitlines()
        MANIFESTS.mkdir(parents=True)
        for manifest in (ROOT / MANIFESTS).iterdir():
            (MANIFESTS / manifest.name).write_text(self.edited(manifest))

    def edited(self, file: Path) -> str:
        text = file.read_text()
        for old, new in self.edits.items():
            text = text.replace(old, new)
        return text

    def line(self, phrase: str) -> str:
        found = [line for line in self.lines if phrase in line]
        if len(found) != 1:
            raise CheckError(f"{PAGE}: {len(found)} commands contain {phrase!r}: must be one")
        return found[0]

    def run(self, phrase: str) -> None:
        output("bash", "-uo", "pipefail", "-c", self.line(phrase))

    def assign(self, variable: str) -> None:
        """Runs the assignment to `variable`, and keeps the value for later commands."""
        script = f'{self.line(f"{variable}=$(")}\nprintf %s "${variable}"'
        os.environ[variable] = output("bash", "-euc", script)

    def words_after(self, word: str, phrase: str) -> list[str]:
        """The rest of the command with `phrase`, as the shell expands it."""
        words = output("bash", "-uc", f"printf '%s\\n' {self.line(phrase)}").splitlines()
        return words[words.index(word) + 1 :]
