//! Transcripts of connections.

use super::script::play;

const ACCEPTED: &str = "
    accept
    ! opened c2 by peer
";

const WITH_FILE: &str = "
    > open f1 d0/a create #1
    < 1 openat p0 /a Create
    = 1 opened 100 77
    ! #1 opened 100
    accept
    ! opened c2 by peer
";

fn play_accepted(rest: &str) {
    play(&format!("{ACCEPTED}{rest}"));
}

fn play_with_file(rest: &str) {
    play(&format!("{WITH_FILE}{rest}"));
}

#[test]
fn input_is_delivered_once_the_minimum_has_arrived() {
    play_accepted(
        "
        > receive c2 4 10
        < 1 recv c2 [] room 10
        = 1 got ab
        < 2 recv c2 [ab] room 8
        = 2 eintr
        < 3 recv c2 [ab] room 8
        = 3 got cdef
        ! received c2 abcdef
        -- Nothing is read without a Receive.
        turn
        > receive c2 4 10
        < 4 recv c2 [] room 10
        = 4 got
        < 5 closeconn c2
        = 5 ok
        ! closed c2 Eof
        ",
    );
}

#[test]
fn carried_bytes_are_delivered_first() {
    play_accepted(
        "
        > receive c2 6 10 abc
        < 1 recv c2 [abc] room 7
        = 1 got def
        ! received c2 abcdef
        > receive c2 3 10 xyz
        ! received c2 xyz
        ",
    );
}

#[test]
fn large_frame_is_read_into_its_own_buffer() {
    play_accepted(
        "
        > receive c2 200000 200000 abcd
        < 1 recv c2 own [abcd] room 199996
        ",
    );
}

#[test]
fn output_is_counted_once_per_turn() {
    play_accepted(
        "
        > send c2 ab cd +
        > send c2 ef
        < 1 send c2 ab cd ef
        = 1 took 3
        < 2 send c2 d ef
        = 2 eintr
        < 3 send c2 d ef
        = 3 took 3
        turn
        ! sent c2 6
        turn
        > send c2 gh
        < 4 send c2 gh
        = 4 took 2
        turn
        ! sent c2 8
        ",
    );
}

#[test]
fn ranges_are_sent_in_order_between_bytes_and_resumed() {
    play_with_file(
        "
        > send c2 head f1@10+20 tail
        < 2 send c2 head p0@10+20 tail
        = 2 took 9
        < 3 send c2 p0@15+15 tail
        = 3 cold
        < 4 bulk warm p0 @15 15
        = 4 ok
        < 5 send c2 p0@15+15 warm tail
        = 5 took 16
        < 6 send c2 ail
        = 6 took 3
        turn
        ! sent c2 28
        ",
    );
}

#[test]
fn nothing_follows_a_range_that_exceeds_the_send_budget() {
    play_with_file(
        "
        > send c2 ab f1@0+1048576 tail
        < 2 send c2 ab p0@0+1048574
        = 2 took 1048576
        turn
        < 3 send c2 p0@1048574+2 tail
        ! sent c2 1048576
        ",
    );
}

#[test]
fn a_range_beyond_the_end_closes_the_connection() {
    play_with_file(
        "
        > send c2 f1@90+20
        < 2 send c2 p0@90+20
        = 2 took 10
        < 3 send c2 p0@100+10
        = 3 took 0
        < 4 closeconn c2
        = 4 ok
        ! closed c2 Disk(File(1), Broken)
        turn
        ",
    );
}

#[test]
fn a_range_that_cannot_be_read_closes_the_connection() {
    play_with_file(
        "
        > send c2 f1@0+20
        < 2 send c2 p0@0+20
        = 2 file eio
        < 3 closeconn c2
        = 3 ok
        ! closed c2 Disk(File(1), Broken)
        accept
        ! opened c4 by peer
        > send c4 x f9@0+1
        < 4 closeconn c4
        = 4 ok
        ! closed c4 Disk(File(9), Gone)
        ",
    );
}

#[test]
fn queued_range_stays_readable_after_close_and_removal() {
    play_with_file(
        "
        > send c2 f1@0+20
        < 2 send c2 p0@0+20
        > remove d0/a #2
        < 3 bulk lookup /a
        = 3 file
        < 4 bulk unlinkat /a
        = 4 ok
        ! #2 done
        > close f1 #3
        ! #3 done
        = 2 took 8
        < 5 send c2 p0@8+12
        = 5 took 12
        < 6 bulk close p0
        = 6 ok
        ",
    );
}

#[test]
fn truncation_evicts_only_bytes_that_sockets_may_reference() {
    play_with_file(
        "
        -- An earlier process may have sent the existing bytes.
        > truncate f1 50 #2
        < 2 bulk ftruncate p0 50 evict
        = 2 ok
        ! #2 done
        > truncate f1 90 #3
        < 3 ftruncate p0 90
        = 3 ok
        ! #3 done
        > send c2 f1@50+20
        < 4 send c2 p0@50+20
        = 4 took 20
        > truncate f1 70 #4
        < 5 ftruncate p0 70
        = 5 ok
        ! #4 done
        > truncate f1 69 #5
        < 6 bulk ftruncate p0 69 evict
        ",
    );
}

#[test]
fn immediate_close_drops_queued_output_first() {
    play_with_file(
        "
        > send c2 ab f1@0+20
        < 2 send c2 ab p0@0+20
        > receive c2 1 9
        < 3 recv c2 [] room 9
        > end c2 now +
        > truncate f1 0 #2
        < 4 closeconn c2
        < 5 ftruncate p0 0
        -- Late results are ignored.
        = 2 took 2
        = 4 ok
        ! closed c2 Requested
        = 3 got abc
        = 5 ok
        ! #2 done
        > send c2 late
        > receive c2 1 9
        > end c2 now
        turn
        ",
    );
}

#[test]
fn draining_sends_queued_output_and_stops_reading() {
    play_accepted(
        "
        > receive c2 1 9
        < 1 recv c2 [] room 9
        > send c2 bye
        < 2 send c2 bye
        > end c2 drained
        > send c2 never
        = 1 got abc
        = 2 took 3
        < 3 closeconn c2
        = 3 ok
        ! closed c2 Requested
        accept
        ! opened c4 by peer
        > end c4 drained
        < 4 closeconn c4
        = 4 ok
        ! closed c4 Requested
        ",
    );
}

#[test]
fn a_broken_connection_is_closed_once() {
    play_accepted(
        "
        > receive c2 1 9
        < 1 recv c2 [] room 9
        > send c2 ab
        < 2 send c2 ab
        = 2 econnreset
        < 3 closeconn c2
        = 1 econnreset
        > end c2 now
        = 3 ok
        ! closed c2 Reset
        turn
        ",
    );
}

#[test]
fn outbound_connection_opens_or_reports_its_error() {
    play(
        "
        > connect c1 host
        < 1 connect c1 host
        > receive c1 1 9
        > send c1 hello
        = 1 ok
        < 2 send c1 hello
        < 3 recv c1 [] room 9
        ! opened c1 by there
        > connect c3 host
        < 4 connect c3 host
        = 4 econnrefused
        < 5 closeconn c3
        = 5 ok
        ! closed c3 Refused
        > connect c5 host
        < 6 connect c5 host
        > end c5 now
        < 7 closeconn c5
        = 7 ok
        ! closed c5 Requested
        = 6 ok
        ",
    );
}

#[test]
fn output_queued_while_connecting_is_drained_after_connect() {
    play(
        "
        > connect c1 host
        < 1 connect c1 host
        > receive c1 1 9
        > send c1 hello
        > end c1 drained
        > send c1 never
        = 1 ok
        < 2 send c1 hello
        ! opened c1 by there
        = 2 took 5
        < 3 closeconn c1
        = 3 ok
        ! closed c1 Requested
        -- The connection is refused, so nothing is sent.
        > connect c3 host
        < 4 connect c3 host
        > send c3 hello
        > end c3 drained
        = 4 econnrefused
        < 5 closeconn c3
        = 5 ok
        ! closed c3 Refused
        ",
    );
}
