//! Estimates the free space that a file takes, which is more than its blocks show.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use crate::harness::machine::filesystem::StorageClass;

/// The most space that an inode takes on XFS with its share of the inode trees, in bytes.
const XFS_INODE_BYTES: u64 = 1 << 10;
/// The space that is assumed for an inode on other file systems that allocate inodes on demand, in
/// bytes. F2FS takes a whole block.
const INODE_BYTES: u64 = 4 << 10;
/// The blocks that XFS reserves for a file whose data is not written back yet: one for each level
/// that its tree of extents could reach.
const XFS_RESERVED_BLOCKS: u64 = 8;
/// A file that was modified within this time may not be written back yet. By default, Linux begins
/// to write it back within 35 s.
const UNWRITTEN_FOR: Duration = Duration::from_secs(60);

/// The space that a file system spends on a file in addition to the file's blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Overhead {
    inode_bytes: u64,
    /// The bytes that are reserved until the file's data is written back.
    reserved_bytes: u64,
}

impl Overhead {
    /// Returns the overhead on a file system of `kind` whose blocks have `block_bytes`.
    pub(super) fn of(kind: Option<(&str, StorageClass)>, block_bytes: u64) -> Overhead {
        match kind {
            Some(("ext2/ext3/ext4" | "tmpfs", _)) => Overhead::default(),
            // An overlay does not show whether XFS lies below it.
            Some(("xfs", _) | (_, StorageClass::Overlay)) => Overhead {
                inode_bytes: XFS_INODE_BYTES,
                reserved_bytes: XFS_RESERVED_BLOCKS * block_bytes,
            },
            _ => Overhead { inode_bytes: INODE_BYTES, reserved_bytes: 0 },
        }
    }

    /// Returns the most free space that `file` takes, in bytes.
    pub(super) fn footprint(self, file: &Metadata) -> u64 {
        let age = file.modified().ok().and_then(|modified| modified.elapsed().ok());
        let may_be_unwritten =
            file.is_file() && file.blocks() > 0 && age.unwrap_or_default() < UNWRITTEN_FOR;
        let reserved_bytes = if may_be_unwritten { self.reserved_bytes } else { 0 };
        512 * file.blocks() + self.inode_bytes + reserved_bytes
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::time::SystemTime;

    use super::*;
    use crate::harness::machine::filesystem::kind_of;

    #[test]
    fn only_a_recently_written_file_on_xfs_holds_a_reservation() {
        let (xfs, ext4) = (0x5846_5342, 0xef53);
        let mut file = tempfile::tempfile().unwrap();
        let beyond_blocks = |file: &std::fs::File| {
            let metadata = file.metadata().unwrap();
            [xfs, ext4].map(|magic| {
                Overhead::of(kind_of(magic), 4096).footprint(&metadata) - 512 * metadata.blocks()
            })
        };
        file.write_all(&[1; 8192]).unwrap();
        assert_eq!(beyond_blocks(&file), [33 << 10, 0]);
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(beyond_blocks(&file), [1 << 10, 0]);
    }
}
