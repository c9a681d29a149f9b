package main

import (
	"context"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"math/big"
	"time"

	"github.com/notaryproject/notation-core-go/signature"
	"github.com/notaryproject/notation-core-go/signature/cose"
	"github.com/notaryproject/notation-core-go/signature/jws"
	"github.com/notaryproject/notation-go"
	"github.com/notaryproject/notation-go/signer"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

var mediaTypes = map[string]string{"jws": jws.MediaTypeEnvelope, "cose": cose.MediaTypeEnvelope}

// signerCertificate is valid from an hour ago for a year.
func signerCertificate(organization string) x509.Certificate {
	name := pkix.Name{Country: []string{"US"}, Province: []string{"WA"}, Organization: []string{organization}}
	name.CommonName = "release"
	return x509.Certificate{
		Subject:     name,
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().AddDate(1, 0, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning},
	}
}

func revocationList(issuer holder, revoked holder) []byte {
	entry := x509.RevocationListEntry{SerialNumber: revoked.chain[0].SerialNumber, RevocationTime: time.Now()}
	list := x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour)}
	list.RevokedCertificateEntries = []x509.RevocationListEntry{entry}
	return asPEM("X509 CRL", must(x509.CreateRevocationList(rand.Reader, &list, issuer.chain[0], issuer.key)))
}

func signWithNotation(subject string) {
	target := oci.Descriptor{MediaType: oci.MediaTypeImageManifest, Digest: digest.Digest(subject), Size: 1}
	record := func(format, name string, envelope []byte) {
		layer := map[string]any{"mediaType": mediaTypes[format], "subject": subject, "content": envelope}
		write("notation-"+format+"-"+name+".json", append(must(json.Marshal(layer)), '\n'))
	}
	sign := func(format string, by holder, expiry time.Duration) []byte {
		options := notation.SignerSignOptions{SignatureMediaType: mediaTypes[format], ExpiryDuration: expiry}
		envelope, _, err := must(signer.NewGenericSigner(by.key, by.chain)).Sign(context.Background(), target, options)
		return must(envelope, err)
	}
	rsaKey := func(bits int) *rsa.PrivateKey { return must(rsa.GenerateKey(rand.Reader, bits)) }
	p256, shop := elliptic.P256(), signerCertificate("Shop")

	root := selfSigned(authority("Shop Root"), newKey(elliptic.P384()))
	lastAuthority := authority("Shop Signing")
	lastAuthority.MaxPathLenZero = true
	intermediate := root.issue(lastAuthority, newKey(p256))
	release := intermediate.issue(shop, newKey(p256))
	direct := root.issue(shop, newKey(p256))
	alone := selfSigned(shop, rsaKey(2048))
	foreign := selfSigned(authority("Shop Root"), newKey(p256)).issue(shop, newKey(p256))
	write("notation-root.pem", chainPEM(root.chain...))
	write("notation-self-signed.pem", chainPEM(alone.chain...))
	write("notation-signer-revoked.crl", revocationList(intermediate, release))
	write("notation-intermediate-revoked.crl", revocationList(root, intermediate))
	// For the script, which has openssl revoke this one.
	write("root.key", asPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(root.key))))
	write("direct.crt", chainPEM(direct.chain[0]))

	// What notation's plugins and other signers may write.
	unusual := func(format string, change func(*signature.SignRequest)) []byte {
		payload := must(json.Marshal(map[string]any{"targetArtifact": target}))
		request := signature.SignRequest{
			Payload:       signature.Payload{ContentType: "application/vnd.cncf.notary.payload.v1+json", Content: payload},
			Signer:        must(signature.NewLocalSigner(direct.chain, direct.key)),
			SigningTime:   time.Now(),
			SigningScheme: signature.SigningSchemeX509,
		}
		change(&request)
		return must(must(signature.NewEnvelope(mediaTypes[format])).Sign(&request))
	}
	for format := range mediaTypes {
		record(format, "p256", sign(format, release, 0))
		record(format, "for-a-day", sign(format, direct, 24*time.Hour))
		record(format, "critical-header", unusual(format, func(request *signature.SignRequest) {
			plugin := signature.Attribute{Key: "io.cncf.notary.verificationPlugin", Critical: true, Value: "example"}
			request.ExtendedSignedAttributes = []signature.Attribute{plugin}
		}))
		record(format, "other-payload", unusual(format, func(request *signature.SignRequest) {
			request.Payload.ContentType = "application/json"
		}))
	}
	record("jws", "signing-authority", unusual("jws", func(request *signature.SignRequest) {
		request.SigningScheme = signature.SigningSchemeX509SigningAuthority
	}))
	record("jws", "self-signed", sign("jws", alone, 0))
	record("cose", "p384", sign("cose", root.issue(shop, newKey(elliptic.P384())), 0))
	record("cose", "p521", sign("cose", root.issue(shop, newKey(elliptic.P521())), 0))
	record("cose", "rsa3072", sign("cose", root.issue(shop, rsaKey(3072)), 0))
	record("cose", "rsa4096", sign("cose", root.issue(shop, rsaKey(4096)), 0))
	record("cose", "other-subject", sign("cose", root.issue(signerCertificate("Shop Two"), newKey(p256)), 0))
	record("cose", "foreign", sign("cose", foreign, 0))

	// Notation refuses to sign with these chains. The chain is not signed, so it is exchanged afterwards.
	exchanged := func(name string, chain []*x509.Certificate) {
		var envelope map[string]any
		check(json.Unmarshal(sign("jws", direct, 0), &envelope))
		var certificates [][]byte
		for _, certificate := range chain {
			certificates = append(certificates, certificate.Raw)
		}
		envelope["header"] = map[string]any{"x5c": certificates}
		record("jws", name, must(json.Marshal(envelope)))
	}
	key := direct.key.Public()
	server, encrypting, issuing := shop, shop, shop
	server.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	encrypting.KeyUsage |= x509.KeyUsageKeyEncipherment
	issuing.IsCA, issuing.BasicConstraintsValid = true, true
	exchanged("server-certificate", root.certify(server, key))
	exchanged("encryption-key", root.certify(encrypting, key))
	exchanged("authority-signs", root.certify(issuing, key))
	exchanged("issued-by-signer", root.issue(signerCertificate("Shop Two"), newKey(p256)).certify(shop, key))
	exchanged("path-too-long", intermediate.issue(authority("Shop Team"), newKey(p256)).certify(shop, key))
	impostor := selfSigned(authority("Shop Root"), newKey(elliptic.P384()))
	exchanged("grafted", []*x509.Certificate{impostor.certify(shop, key)[0], root.chain[0]})
}
