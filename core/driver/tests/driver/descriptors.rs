//! Transcripts of files that share few descriptors.

use ottla_driver::DriverCore;
use ottla_machine::{Dir, Switch};

use super::script::play_with;

/// A core with one descriptor, after opening `f1` in slot 0 and `f2` in slot 1. `f2` holds it.
const TWO: &str = "
    > mkdir d0/p d7 #1
    < 1 mkdirat /p
    = 1 ok
    ! #1 done
    > open f1 d7/a create #2
    < 2 openat p0 /p/a Create
    = 2 opened 9 77
    ! #2 opened 9
    > open f2 d7/b create #3
    < 3 openat p1 /p/b Create
    = 3 opened 0 78
    < 4 close p0
    ! #3 opened 0
    = 4 ok
";

fn play_two(rest: &str) {
    let mut core = DriverCore::new([Dir(0)], Switch::default());
    core.hold_files(1);
    play_with(core, &format!("{TWO}{rest}"));
}

#[test]
fn file_without_descriptor_is_reopened_before_use() {
    play_two(
        "
        > read f1 @0 2 #4 +
        > write f1 @9 x #5
        < 5 openat p0 /p/a Write again
        -- The reopen is retried until a descriptor is available.
        = 5 emfile
        < 6 openat p0 /p/a Write again
        = 6 opened 9 77
        < 7 bulk pread p0 @0 2 after 0
        < 8 pwritev p0 @9 x
        -- The other file is the least recently used.
        < 9 close p1
        = 7 read ab
        ! #4 read ab
        = 8 wrote 1
        ! #5 done
        ",
    );
}

#[test]
fn writes_are_synced_before_descriptor_is_released() {
    play_two(
        "
        > write f2 @0 x #4
        < 5 pwritev p1 @0 x
        = 5 wrote 1
        ! #4 done
        > read f1 @0 2 #5
        < 6 openat p0 /p/a Write again
        = 6 opened 9 77
        < 7 bulk pread p0 @0 2 after 0
        < 8 bulk fdatasync p1
        = 7 read ab
        ! #5 read ab
        -- A failed background sync is reported by the next sync.
        = 8 eio
        > sync f2 #6
        < 9 flush fdatasync p1
        = 9 ok
        ! #6 Broken
        ",
    );
}

#[test]
fn redundant_sync_and_close_need_no_descriptor() {
    play_two(
        "
        > sync f1 #4
        ! #4 done
        > close f1 #5
        ! #5 done
        ",
    );
}

#[test]
fn file_pins_its_descriptor_before_it_is_unlinked() {
    play_two(
        "
        > remove d7/a #4
        < 5 openat p0 /p/a Write again
        = 5 opened 9 77
        < 6 close p1
        < 7 bulk lookup /p/a
        = 6 ok
        = 7 file
        < 8 bulk unlinkat /p/a
        = 8 ok
        ! #4 done
        > read f2 @0 2 #5
        < 9 openat p1 /p/b Write again
        = 9 opened 9 78
        < 10 bulk pread p1 @0 2 after 0
        = 10 read cd
        ! #5 read cd
        > read f1 @0 2 #6
        < 11 bulk pread p0 @0 2 after 0
        = 11 read ab
        ! #6 read ab
        ",
    );
}

#[test]
fn file_pins_its_descriptor_before_its_directory_is_removed() {
    play_two(
        "
        > remove d0/p #4
        < 5 openat p0 /p/a Write again
        = 5 opened 9 77
        < 6 bulk lookup /p
        ",
    );
}

#[test]
fn file_is_reopened_after_it_and_its_directory_are_renamed() {
    play_two(
        "
        > rename d7/b d7/c #4
        < 5 renameat /p/b /p/c
        = 5 ok
        ! #4 done
        > rename d0/p d0/q #5
        < 6 renameat /p /q
        > read f1 @0 2 #6
        -- It waits for the rename.
        = 6 ok
        < 7 openat p0 /q/a Write again
        ! #5 done
        = 7 opened 9 77
        < 8 bulk pread p0 @0 2 after 0
        < 9 close p1
        = 8 read ab
        ! #6 read ab
        = 9 ok
        > read f2 @0 2 #7
        < 10 openat p1 /q/c Write again
        ",
    );
}

#[test]
fn range_is_sent_from_file_without_descriptor() {
    play_two(
        "
        accept
        ! opened c2 by peer
        > send c2 f1@0+9
        < 5 openat p0 /p/a Write again
        = 5 opened 9 77
        < 6 bulk warm p0 @0 9
        < 7 close p1
        = 6 ok
        < 8 send c2 p0@0+9 warm
        = 7 ok
        -- While it is queued the file keeps its descriptor.
        > open f3 d7/c create #4
        < 9 openat p2 /p/c Create
        = 9 opened 0 79
        < 10 close p2
        ! #4 opened 0
        = 8 took 9
        ",
    );
}

#[test]
fn operations_on_externally_removed_file_fail() {
    play_two(
        "
        > read f1 @0 2 #4
        < 5 openat p0 /p/a Write again
        = 5 enoent
        ! #4 Gone
        > close f1 #5
        ! #5 done
        ",
    );
}
