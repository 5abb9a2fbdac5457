//! The functions on times, and date patterns.

use super::check;
use crate::functions::DatePattern;

#[test]
fn times_format_and_parse_in_zones() {
    let cases = "
        t, unix_timestamp(t), unix_date(t), from_days(-1) => 2021-07-04T13:05:09.120|1625403909120|18812|1969-12-31
        format_timestamp(t, 'yyyy-MM-dd''T''HH:mm:ss.SSSX') => 2021-07-04T13:05:09.120Z
        format_timestamp(t, 'EEE, d MMMM yy h:mm a z XXX Z VV', 'America/Los_Angeles') => Sun, 4 July 21 6:05 AM PDT -07:00 -0700 America/Los_Angeles
        timestamptostring(0, 'HH:mm X', 'Asia/Kolkata'), datetostring(365, 'yyyy-DDD') => 05:30 +0530|1971-001
        format_date(from_days(59), 'dd.MM.yyyy'), format_time(parse_time('1:05 pm', 'h:mm a'), 'HH:mm:ss') => 01.03.1970|13:05:00
        parse_timestamp('2021-07-04 15:05', 'yyyy-MM-dd HH:mm', 'Europe/Berlin') => 2021-07-04T13:05:00
        stringtotimestamp('1970-01-01 02:00 +01', 'yyyy-MM-dd HH:mm X', 'PST'), stringtodate('19700201', 'yyyyMMdd') => 3600000|31
        parse_date('2021-06-31', 'yyyy-MM-dd'), parse_date('3 FEB 24', 'd MMM yy') => 2021-06-30|2024-02-03
        parse_date('2021-13-01', 'yyyy-MM-dd') !! '2021-13-01' does not match the date pattern
        format_timestamp(t, 'YYYY') !! week-based year
        format_timestamp(t, 'yyyy', 'Mars') !! is not a time zone
        convert_tz(t, 'UTC', 'GMT+2'), convert_tz(t, 'Europe/London', 'PDT') => 2021-07-04T15:05:09.120|2021-07-04T05:05:09.120
        convert_tz('2021-03-28 02:30:00', 'Europe/Berlin', 'UTC'), convert_tz('2021-10-31 02:30:00', 'Europe/Berlin', 'UTC') => 2021-03-28T01:30:00|2021-10-31T00:30:00
        timestampadd('MINUTES', 55, t), timestampsub('day', 4, t) => 2021-07-04T14:00:09.120|2021-06-30T13:05:09.120
        dateadd('DAYS', 28, t), datesub('HOURS', 24, t), timeadd('HOURS', 2, '23:00:00'), timesub('SECONDS', 1, '00:00:00') => 2021-08-01|2021-07-03|01:00:00|23:59:59
        timestampadd('MONTHS', 1, t) !! is not a time unit
        timestampadd('DAYS', 9223372036854775807, t) !! out of range
        from_unixtime(9223372036854775) !! out of range
        unix_timestamp() > 1700000000000, unix_date() > 19000 => true|true";
    check(cases, "FROM (VALUES (from_unixtime(1625403909120))) v(t)");
}

#[test]
fn patterns_have_optional_sections_and_exact_widths() {
    let pattern = DatePattern::new("yyyy-MM-dd['T'HH:mm[:ss[.SSS]]][XXX]").unwrap();
    assert_eq!(pattern.parse("1970-01-02"), Ok(86_400_000_000));
    assert_eq!(pattern.parse("1970-01-01T00:01Z"), Ok(60_000_000));
    assert_eq!(pattern.parse("1970-01-01T01:00:00.250+01:00"), Ok(250_000));
    for text in [
        "1970-1-02",
        "1970-01-02T",
        "1970-01-01T24:00",
        "1970-01-32",
        "",
    ] {
        assert!(pattern.parse(text).is_err(), "{text}");
    }
    assert_eq!(
        DatePattern::new("h 'o''clock'").unwrap().format(0).unwrap(),
        "12 o'clock"
    );
    for invalid in ["'open", "]", "ddd", "Q", "[[[[[[[[[d"] {
        assert!(DatePattern::new(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn random_patterns_never_panic_and_complete_ones_round_trip() {
    let mut seed = 61u64;
    let mut next = move || {
        seed = seed
            .wrapping_mul(6364136223846793005)
            .wrapping_add(1442695040888963407);
        (seed >> 24) as usize
    };
    let complete = [
        "yyyyMMddHHmmssSSSSSS",
        "EEEE d MMM yyyy h:m:s.SSSSSS a x",
        "yyyy DDD k m s SSSSSS VV",
    ];
    let alphabet: Vec<char> = "yuMLdDEHhKkmsSaXxZzV'[]:+-é 09".chars().collect();
    for round in 0..5000 {
        let micros = next() as i64 * 7919 - 4_000_000_000_000_000;
        let pattern = DatePattern::new(complete[round % 3]).unwrap();
        assert_eq!(pattern.parse(&pattern.format(micros).unwrap()), Ok(micros));

        let source: String = (0..next() % 8)
            .map(|_| alphabet[next() % alphabet.len()])
            .collect();
        let Ok(pattern) = DatePattern::new(&source) else {
            continue;
        };
        let mut text: Vec<char> = pattern.format(micros).unwrap().chars().collect();
        text.insert(next() % (text.len() + 1), alphabet[next() % alphabet.len()]);
        if let Ok(parsed) = pattern.parse(&String::from_iter(text)) {
            assert!(pattern.format(parsed).is_ok(), "{source}");
        }
    }
}
