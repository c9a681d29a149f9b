//! Reads the two dates of an X.509 certificate.

use protocol::Timestamp;
use rustls::sign::CertifiedKey;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::Decode as _;
use x509_cert::time::Time;

use crate::Validity;

/// The dates of the first certificate of a chain; `None` when it is malformed.
#[must_use]
pub fn validity_of(chain: &CertifiedKey) -> Option<Validity> {
    parse(chain.cert.first()?)
}

fn parse(der: &[u8]) -> Option<Validity> {
    // Clients accept serial numbers that are longer than RFC 5280 allows.
    let dates = CertificateInner::<Raw>::from_der(der).ok()?.tbs_certificate.validity;
    let timestamp = |time: Time| Timestamp(0).plus(time.to_unix_duration());
    Some(Validity { not_before: timestamp(dates.not_before), not_after: timestamp(dates.not_after) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(serial: &[u8], last_year: i32) -> Vec<u8> {
        let mut params = rcgen::CertificateParams::new(["a.test".to_owned()]).unwrap();
        params.serial_number = Some(rcgen::SerialNumber::from_slice(serial));
        params.not_before = rcgen::date_time_ymd(2026, 1, 1);
        params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    #[test]
    fn both_date_formats_are_read_and_a_cut_certificate_is_refused() {
        // From 2050 on, the year has four digits.
        let der = certificate(&[1], 2050);
        let read = parse(&der).unwrap();
        assert_eq!((read.not_before.as_secs(), read.not_after.as_secs()), (1_767_225_600, 2_524_608_000));
        assert!((0..der.len()).all(|length| parse(&der[..length]).is_none()));
    }

    #[test]
    fn the_serial_numbers_and_lifetimes_of_old_authorities_are_accepted() {
        for serial in [&[0][..], &[0x7f; 16], &[0xff; 20], &[0x7f; 24]] {
            assert_eq!(parse(&certificate(serial, 9999)).unwrap().not_after.as_secs(), 253_370_764_800);
        }
    }
}
