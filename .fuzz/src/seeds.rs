//! Writes the kept inputs to `corpus/TARGET`, where `cargo fuzz` begins.

use std::path::Path;

use ackmark_fuzz::{ENTRIES, frames, inputs};

fn main() -> std::io::Result<()> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = here.join("..");
    for (name, _) in ENTRIES {
        let corpus = here.join("corpus").join(name);
        std::fs::create_dir_all(&corpus)?;
        for (number, input) in
            inputs(&root, name).into_iter().chain(frames(&root, name)).enumerate()
        {
            std::fs::write(corpus.join(format!("seed-{number:03}")), input.bytes)?;
        }
    }
    Ok(())
}
