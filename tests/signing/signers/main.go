// Signers helps tests/signing/run make signatures.
//
//	signers notation FOLDER DIGEST   writes signatures of DIGEST, made with notation's libraries, and their roots
//	signers sigstore FOLDER ADDRESS  serves an OIDC issuer and a stand-in for Rekor 1
package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log"
	"math/big"
	"os"
	"time"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: signers notation FOLDER DIGEST | signers sigstore FOLDER ADDRESS")
	}
	check(os.Chdir(os.Args[2]))
	switch os.Args[1] {
	case "notation":
		signWithNotation(os.Args[3])
	case "sigstore":
		serveSigstore(os.Args[3])
	default:
		log.Fatalf("no command %s", os.Args[1])
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func write(name string, content []byte) { check(os.WriteFile(name, content, 0o644)) }

func newKey(curve elliptic.Curve) crypto.Signer { return must(ecdsa.GenerateKey(curve, rand.Reader)) }

// A holder has a key and the chain from its certificate to the root.
type holder struct {
	key   crypto.Signer
	chain []*x509.Certificate
}

// certify issues a certificate; a holder without a chain issues its own.
func (issuer holder) certify(template x509.Certificate, key crypto.PublicKey) []*x509.Certificate {
	template.SerialNumber = must(rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 100)))
	parent := &template
	if len(issuer.chain) > 0 {
		parent = issuer.chain[0]
	}
	der := must(x509.CreateCertificate(rand.Reader, &template, parent, key, issuer.key))
	return append([]*x509.Certificate{must(x509.ParseCertificate(der))}, issuer.chain...)
}

func (issuer holder) issue(template x509.Certificate, key crypto.Signer) holder {
	return holder{key, issuer.certify(template, key.Public())}
}

func selfSigned(template x509.Certificate, key crypto.Signer) holder {
	return holder{key: key}.issue(template, key)
}

func authority(name string) x509.Certificate {
	return x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().AddDate(10, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
}

func asPEM(label string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der})
}

func chainPEM(chain ...*x509.Certificate) (text []byte) {
	for _, certificate := range chain {
		text = append(text, asPEM("CERTIFICATE", certificate.Raw)...)
	}
	return text
}
