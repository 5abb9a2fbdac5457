//! Transcripts of directory operations: opening, renaming and removing.

use super::script::play;

const MADE: &str = "
    > mkdir d0/t d7 #1
    < 1 mkdirat /t
    = 1 ok
    ! #1 done
";

#[test]
fn open_reports_its_fault() {
    play(
        "
        > open f1 d0/a read #1
        < 1 openat p0 /a Read
        = 1 enoent
        ! #1 Gone
        > open f1 d0/a read #2
        < 2 openat p0 /a Read
        = 2 emfile
        ! #2 Busy
        > open f1 d0/a read #3
        < 3 openat p0 /a Read
        = 3 eintr
        < 4 openat p0 /a Read
        = 4 opened 5 1
        ! #3 opened 5
        > open f2 d9/a read #4
        ! #4 Gone
        ",
    );
}

#[test]
fn directories_are_made_listed_synced_and_measured() {
    play(
        "
        > mkdir d0/t d7 #1
        < 1 mkdirat /t
        = 1 ok
        ! #1 done
        > list d7 #2
        < 2 bulk listdir /t
        = 2 listed a:5 b:dir
        ! #2 listed a b
        > syncdir d7 #3
        < 3 flush fsyncdir /t
        = 3 eintr
        < 4 flush fsyncdir /t
        = 4 eio
        ! #3 Broken
        > space d0 #4
        < 5 bulk statfs /
        = 5 ok
        ! #4 space 10 20
        > syncdir d0 #5
        < 6 flush fsyncdir /
        = 6 enospc
        ! #5 Broken
        ",
    );
}

#[test]
fn directory_cannot_be_created_over_a_file() {
    play(
        "
        > mkdir d0/t d7 #1
        < 1 mkdirat /t
        = 1 eexist
        ! #1 Full
        > list d7 #2
        ! #2 Gone
        ",
    );
}

#[test]
fn handles_follow_a_renamed_directory() {
    play(&format!(
        "{MADE}
        > open f1 d7/a create #2
        < 2 openat p0 /t/a Create
        = 2 opened 0 5
        ! #2 opened 0
        > rename d0/t d0/u #3
        < 3 renameat /t /u
        = 3 ok
        ! #3 done
        > open f2 d7/b create #4
        < 4 openat p1 /u/b Create
        = 4 opened 0 6
        ! #4 opened 0
        > write f1 @0 ab #5
        < 5 pwritev p0 @0 ab
        = 5 wrote 2
        ! #5 done
        -- The old name can be reused for a different directory.
        > mkdir d0/t d8 #6
        < 6 mkdirat /t
        = 6 ok
        ! #6 done
        > list d8 #7
        < 7 bulk listdir /t
        > list d7 #8
        < 8 bulk listdir /u
        "
    ));
}

#[test]
fn a_rename_waits_for_calls_below_the_directory_and_later_ones_wait_for_it() {
    play(&format!(
        "{MADE}
        > syncdir d7 #2
        < 2 flush fsyncdir /t
        > rename d0/t d0/u #3
        > list d7 #4
        -- Operations on other paths continue.
        > space d0 #5
        < 3 bulk statfs /
        = 3 ok
        ! #5 space 10 20
        = 2 ok
        < 4 renameat /t /u
        ! #2 done
        = 4 eintr
        < 5 renameat /t /u
        = 5 ok
        < 6 bulk listdir /u
        ! #3 done
        "
    ));
}

#[test]
fn a_failed_rename_changes_no_path() {
    play(&format!(
        "{MADE}
        > rename d0/t d0/u #2
        < 2 renameat /t /u
        = 2 eio
        ! #2 Broken
        > list d7 #3
        < 3 bulk listdir /t
        > rename d0/none d9/x #4
        ! #4 Gone
        "
    ));
}

#[test]
fn abandoned_rename_releases_its_directory() {
    play(&format!(
        "{MADE}
        > mkdir d0/v d8 #2
        < 2 mkdirat /v
        = 2 ok
        ! #2 done
        > syncdir d7 #3
        < 3 flush fsyncdir /t
        > remove d0/v #4
        < 4 bulk lookup /v
        > rename d0/t d8/x #5
        = 4 enoent
        ! #4 done
        = 3 ok
        ! #5 Gone
        ! #3 done
        > list d7 #6
        < 5 bulk listdir /t
        "
    ));
}

#[test]
fn removing_a_missing_file_succeeds() {
    play(
        "
        > remove d0/a #1
        < 1 bulk lookup /a
        = 1 enoent
        ! #1 done
        ",
    );
}

#[test]
fn removed_file_keeps_its_data_and_is_closed_on_the_bulk_lane() {
    play(
        "
        > open f1 d0/a write #1
        < 1 openat p0 /a Write
        = 1 opened 30000000 5
        ! #1 opened 30000000
        > remove d0/a #2
        < 2 bulk lookup /a
        = 2 file
        < 3 bulk unlinkat /a
        = 3 ok
        ! #2 done
        > read f1 @0 2 #3
        < 4 bulk pread p0 @0 2 after 0
        = 4 read ab
        ! #3 read ab
        > close f1 #4
        < 5 bulk close p0
        ! #4 done
        = 5 ok
        ",
    );
}

#[test]
fn directory_is_removed_recursively_without_following_links() {
    play(&format!(
        "{MADE}
        > remove d0/t #2
        < 2 bulk lookup /t
        = 2 dir
        < 3 bulk listdir /t
        = 3 listed a:10 link:dir s:dir
        < 4 bulk unlinkat /t/a
        = 4 ok
        < 5 bulk lookup /t/link
        = 5 file
        < 6 bulk unlinkat /t/link
        = 6 ok
        < 7 bulk lookup /t/s
        = 7 dir
        < 8 bulk listdir /t/s
        = 8 listed b:99999999
        < 9 bulk unlinkat /t/s/b
        = 9 ok
        < 10 bulk listdir /t/s
        = 10 listed
        < 11 bulk rmdir /t/s
        = 11 ok
        < 12 bulk listdir /t
        = 12 listed
        < 13 bulk rmdir /t
        = 13 ok
        ! #2 done
        > list d7 #3
        ! #3 Gone
        "
    ));
}

#[test]
fn failed_removal_reports_its_fault() {
    play(
        "
        > remove d0/a #1
        < 1 bulk lookup /a
        = 1 file
        < 2 bulk unlinkat /a
        = 2 eio
        ! #1 Broken
        > remove d0/b #2
        < 3 bulk lookup /b
        = 3 dir
        < 4 bulk listdir /b
        = 4 listed
        < 5 bulk rmdir /b
        = 5 enotempty
        ! #2 Broken
        ",
    );
}
