"""Runs the API check on small crates, so that a toolchain update cannot disable it unnoticed."""

import gzip
import json
import subprocess
import tempfile
import unittest
from pathlib import Path

from program import RELEASES
from rust_api import breaks, exemptions, released, releases, unexcused
from rust_listing import Crate

RELEASED = """
pub mod a { pub fn f(_: u8) {} }
#[derive(Clone)] pub struct Open { pub x: u8 }
pub struct Opaque { y: u8 }
pub enum Closed { A, B }
#[non_exhaustive] pub enum Growing { C }
pub trait T { fn m(&self); }
pub fn g(_: Closed) {}
pub const ALL: [u8; 2] = [0; 2];
"""


def listing(source: str) -> set[str]:
    with tempfile.TemporaryDirectory() as out:
        rustdoc = str(Path(__file__).with_name("rustdoc_json.sh"))
        command = [rustdoc, "-", "--edition=2024", "--crate-name=sample", "-o", out]
        subprocess.run(command, input=source, text=True, check=True)
        return Crate(json.loads(Path(out, "sample.json").read_text())).listing()


class ApiCheck(unittest.TestCase):
    released = listing(RELEASED)

    def broken(self, old: str, new: str) -> set[str]:
        self.assertIn(old, RELEASED)
        current = listing(RELEASED.replace(old, new))
        return {path for path, _ in breaks(self.released, current)}

    def test_breaking_changes_are_found(self) -> None:
        for old, new, path in [
            ("pub fn f", "fn f", "a::f"),
            ("_: u8", "_: u16", "a::f"),
            ("#[derive(Clone)]", "", "Open"),
            ("x: u8", "x: u8, pub z: u8", "Open"),
            ("x: u8", "x: u8, z: u8", "Open"),
            ("y: u8", "y: *const u8", "Opaque"),
            ("A, B", "A, B, Z", "Closed"),
            ("A, B", "A, B, #[doc(hidden)] Z", "Closed"),
            ("A, B", "B, A", "Closed"),
            ("pub enum Closed", "#[non_exhaustive] pub enum Closed", "Closed"),
            ("{ C }", "{ C(u8) }", "Growing::C"),
            ("fn m(&self);", "fn m(&self); fn n(&self);", "T"),
            ("; 2]", "; 3]", "ALL"),
        ]:
            with self.subTest(new):
                self.assertEqual(self.broken(old, new), {path})

    def test_compatible_changes_pass(self) -> None:
        for old, new in [
            ("pub mod a {", "pub mod a { pub use crate::b::*; } pub mod b {"),
            ("y: u8", "y: u8, pub z: u8"),
            ("pub enum Closed", "#[doc(hidden)] pub use self::New as Closed; pub enum New"),
            ("{ C }", "{ C, D }"),
            ("fn m(&self);", "fn m(&self) {} fn n(&self) {}"),
        ]:
            with self.subTest(new):
                self.assertEqual(self.broken(old, new), set())

    def test_an_exemption_covers_one_member(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            release = Path(folder)
            text = "\n".join(self.released)
            (release / "rust-api.txt.gz").write_bytes(gzip.compress(text.encode()))
            (release / "changed.txt").write_text(
                "Open members +z\nClosed members +Y +Z\nALL now const [u8; 3]\n"
            )
            for old, new, expected in [
                ("x: u8", "x: u8, pub z: u8", []),
                ("x: u8", "x: u8, pub z: u8, pub w: u8", [("Open", "members +w")]),
                ("x: u8", "x: u8, pub z: u8, w: u8", [("Open", "no longer exhaustive x")]),
                ("A, B", "A, B, Y, Z, W", [("Closed", "members +W")]),
                ("; 2]", "; 3]", []),
                ("; 2]", "; 4]", [("ALL", "now const [u8; 4]")]),
            ]:
                with self.subTest(new):
                    current = listing(RELEASED.replace(old, new))
                    self.assertEqual(unexcused(release, current), set(expected))


class Exemptions(unittest.TestCase):
    """Release be93aa37 was the last to break earlier ones."""

    last = released(RELEASES / "be93aa37")

    def test_only_what_has_shipped_is_exempt(self) -> None:
        for release in releases():
            is_earlier = release.name in ("1722c1f", "e2c5aed", "ce0d03a")
            shipped = set(breaks(released(release), self.last)) if is_earlier else set()
            self.assertEqual(exemptions(release), shipped, release.name)

    def test_a_type_that_has_grown_may_not_grow_again(self) -> None:
        load = "config::workload::Load"
        grown = [f"{it} later" if it.startswith(f"{load} exhaustive") else it for it in self.last]
        for release in releases():
            self.assertIn((load, "members +later"), unexcused(release, grown), release.name)
