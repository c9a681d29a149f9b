//! Reads the two dates of an X.509 certificate (RFC 5280, section 4.1).

use protocol::Timestamp;
use rustls::sign::CertifiedKey;
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Result, BERReader, BERReaderSeq, Tag};

use crate::Validity;

/// The dates of the first certificate of a chain; `None` when it is malformed.
#[must_use]
pub fn validity_of(chain: &CertifiedKey) -> Option<Validity> {
    parse(chain.cert.first()?).ok()
}

fn parse(der: &[u8]) -> ASN1Result<Validity> {
    yasna::parse_ber(der, |reader| {
        reader.read_sequence(|certificate| {
            let validity = certificate.next().read_sequence(of_fields)?;
            skip_rest(certificate).map(|()| validity)
        })
    })
}

fn of_fields(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Validity> {
    fields.read_optional(|version| version.read_tagged(Tag::context(0), |number| number.read_u8()))?;
    // Serial number, signature algorithm, issuer.
    for _ in 0..3 {
        fields.next().read_der()?;
    }
    let validity = fields
        .next()
        .read_sequence(|dates| Ok(Validity { not_before: date(dates.next())?, not_after: date(dates.next())? }))?;
    skip_rest(fields).map(|()| validity)
}

fn skip_rest(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<()> {
    while fields.read_optional(|field| field.read_der())?.is_some() {}
    Ok(())
}

fn date(reader: BERReader<'_, '_>) -> ASN1Result<Timestamp> {
    let seconds = if reader.lookahead_tag()? == TAG_UTCTIME {
        reader.read_utctime()?.datetime().unix_timestamp()
    } else {
        reader.read_generalized_time()?.datetime().unix_timestamp()
    };
    Ok(Timestamp(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_date_formats_are_read_and_a_cut_certificate_is_refused() {
        let mut params = rcgen::CertificateParams::new(["a.test".to_owned()]).unwrap();
        // From 2050 on, the year has four digits.
        (params.not_before, params.not_after) = (rcgen::date_time_ymd(2026, 1, 1), rcgen::date_time_ymd(2050, 1, 1));
        let der = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().to_vec();
        let read = parse(&der).unwrap();
        assert_eq!((read.not_before.as_secs(), read.not_after.as_secs()), (1_767_225_600, 2_524_608_000));
        assert!((0..der.len()).all(|length| parse(&der[..length]).is_err()));
    }
}
