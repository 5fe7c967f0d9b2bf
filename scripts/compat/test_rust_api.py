"""Runs the API check on small crates, so that a toolchain update cannot blind it."""

import json
import subprocess
import tempfile
import unittest
from pathlib import Path

from rust_api import breaks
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

    def broken(self, old: str, new: str, *grown: str) -> set[str]:
        self.assertIn(old, RELEASED)
        current = listing(RELEASED.replace(old, new))
        return {path for path, _ in breaks(self.released, current, set(grown))}

    def test_breaking_changes_are_found(self) -> None:
        for old, new, path in [
            ("pub fn f", "fn f", "a::f"),
            ("_: u8", "_: u16", "a::f"),
            ("#[derive(Clone)]", "", "Open"),
            ("x: u8", "x: u8, pub z: u8", "Open"),
            ("x: u8", "x: u8, z: u8", "Open"),
            ("y: u8", "y: *const u8", "Opaque"),
            ("A, B", "A, B, Z", "Closed"),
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

    def test_a_listed_type_may_grow_but_not_shrink(self) -> None:
        self.assertEqual(self.broken("A, B", "A, B, Z", "Closed"), set())
        self.assertEqual(self.broken("A, B", "A", "Closed"), {"Closed", "Closed::B"})
        self.assertEqual(self.broken("; 2]", "; 3]", "ALL"), set())
        self.assertEqual(self.broken("; 2]", "; 1]", "ALL"), {"ALL"})
