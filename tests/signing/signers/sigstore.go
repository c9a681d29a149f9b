package main

// What a private sigstore needs beside the real Fulcio, timestamp authority and Rekor 2: an OIDC issuer, and a stand-in
// for Rekor 1, whose real server needs Trillian and MySQL. The script has cosign verify the stand-in's answers.

import (
	"crypto"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"time"
)

type object = map[string]any

func serveSigstore(address string) {
	serveIssuer("http://" + address)
	rekor := newKey(elliptic.P256())
	write("rekor.pub", asPEM("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(rekor.Public()))))
	http.HandleFunc("POST /api/v1/log/entries", func(w http.ResponseWriter, r *http.Request) {
		id, entry := logEntry(rekor, canonicalEntry(r.Body))
		w.Header().Set("ETag", id)
		answer(w, http.StatusCreated, object{id: entry})
	})
	log.Fatal(http.ListenAndServe(address, nil))
}

// serveIssuer publishes a key, and gives everybody a token for the address in the query.
func serveIssuer(issuer string) {
	key, encode := must(rsa.GenerateKey(rand.Reader, 2048)), base64.RawURLEncoding.EncodeToString
	http.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, http.StatusOK, object{"issuer": issuer, "jwks_uri": issuer + "/keys"})
	})
	http.HandleFunc("GET /keys", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, http.StatusOK, object{"keys": []object{{"kty": "RSA", "n": encode(key.N.Bytes()), "e": "AQAB"}}})
	})
	http.HandleFunc("GET /token", func(w http.ResponseWriter, r *http.Request) {
		email, now := r.FormValue("email"), time.Now().Unix()
		claims := object{"iss": issuer, "aud": "sigstore", "iat": now, "exp": now + 3600}
		claims["sub"], claims["email"], claims["email_verified"] = email, email, true
		signed := encode([]byte(`{"alg":"RS256"}`)) + "." + encode(must(json.Marshal(claims)))
		must(fmt.Fprint(w, signed+"."+encode(must(key.Sign(rand.Reader, sum([]byte(signed)), crypto.SHA256)))))
	})
}

func answer(w http.ResponseWriter, status int, body object) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	check(json.NewEncoder(w).Encode(body))
}

// canonicalEntry is what Rekor keeps of a proposed entry: of a DSSE envelope, only hashes and the signature.
func canonicalEntry(proposed io.Reader) []byte {
	var entry object
	check(json.NewDecoder(proposed).Decode(&entry))
	if entry["kind"] == "dsse" {
		content := entry["spec"].(object)["proposedContent"].(object)
		text := []byte(content["envelope"].(string))
		var envelope struct {
			Payload    []byte
			Signatures []struct{ Sig string }
		}
		check(json.Unmarshal(text, &envelope))
		hash := func(bytes []byte) object {
			return object{"algorithm": "sha256", "value": hex.EncodeToString(sum(bytes))}
		}
		signature := object{"signature": envelope.Signatures[0].Sig, "verifier": content["verifiers"].([]any)[0]}
		entry["spec"] = object{"envelopeHash": hash(text), "payloadHash": hash(envelope.Payload), "signatures": []any{signature}}
	}
	return must(json.Marshal(entry))
}

// logEntry answers as a log whose only entry is body.
func logEntry(key crypto.Signer, body []byte) (string, object) {
	sign := func(message []byte) []byte { return must(key.Sign(rand.Reader, sum(message), crypto.SHA256)) }
	encode := base64.StdEncoding.EncodeToString
	logID, leaf := sum(must(x509.MarshalPKIXPublicKey(key.Public()))), sum(append([]byte{0}, body...))
	entry := object{"body": body, "integratedTime": time.Now().Unix(), "logID": hex.EncodeToString(logID), "logIndex": 0}
	note := fmt.Sprintf("rekor.test - 1\n1\n%s\n", encode(leaf))
	checkpoint := fmt.Sprintf("%s\n— rekor.test %s\n", note, encode(append(logID[:4:4], sign([]byte(note))...)))
	id := hex.EncodeToString(leaf)
	proof := object{"checkpoint": checkpoint, "hashes": []string{}, "logIndex": 0, "rootHash": id, "treeSize": 1}
	entry["verification"] = object{"signedEntryTimestamp": sign(must(json.Marshal(entry))), "inclusionProof": proof}
	return id, entry
}

func sum(bytes []byte) []byte {
	hash := sha256.Sum256(bytes)
	return hash[:]
}
