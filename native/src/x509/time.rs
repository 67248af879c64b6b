//! Converts certificate times to and from Unix time.

use super::layout::Time;

const DAY_SECONDS: i64 = 86_400;

pub fn unix(time: &Time) -> i64 {
    let time = match time {
        Time::Utc(time) => time.as_datetime(),
        Time::Generalized(time) => time.as_datetime(),
    };
    let [month, day, hour, minute, second] =
        [time.month(), time.day(), time.hour(), time.minute(), time.second()].map(i64::from);
    days(time.year().into(), month, day) * DAY_SECONDS + hour * 3600 + minute * 60 + second
}

/// A time as Go writes it: `2026-11-27T08:57:14Z`.
pub fn rfc3339(seconds: i64) -> String {
    let (year, month, day) = date(seconds.div_euclid(DAY_SECONDS));
    let rest = seconds.rem_euclid(DAY_SECONDS);
    format!("{year:04}-{month:02}-{day:02}T{:02}:{:02}:{:02}Z", rest / 3600, rest / 60 % 60, rest % 60)
}

/// Days since 1970. Years are counted from March on, so that leap days come last.
fn days(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    365 * year + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400) + (153 * month + 2) / 5 + day
        - 719_469
}

fn date(days: i64) -> (i64, i64, i64) {
    let days = days + 719_468;
    let (era, day) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let (month, next) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
    (era * 400 + year + next, month, day)
}

#[cfg(test)]
mod tests {
    use super::{rfc3339, unix};

    fn read(der: &[u8]) -> Option<i64> {
        asn1::parse_single(der).ok().map(|time| unix(&time))
    }

    #[test]
    fn seconds_are_told_as_their_day_and_read_again() {
        for (seconds, told) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_735_689_599, "2024-12-31T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59Z"),
        ] {
            assert_eq!(rfc3339(seconds), told);
            let digits: String = told.chars().filter(char::is_ascii_digit).collect();
            let der = [&[0x18, 15], digits.as_bytes(), b"Z"].concat();
            assert_eq!(read(&der), Some(seconds));
        }
    }

    #[test]
    fn days_that_there_are_not_are_no_times() {
        for digits in ["20230229000000", "20240431000000", "20241301000000", "20240101240000", "2024010100000"] {
            let length = u8::try_from(digits.len()).expect("short") + 1;
            let der = [&[0x18, length], digits.as_bytes(), b"Z"].concat();
            assert_eq!(read(&der), None, "{digits}");
        }
    }
}
