// Writes the small vulnerability databases of the tests, in the format of Trivy (schema 2). All advisories are invented.
//
//	go run .              rewrites first.db.gz and second.db.gz, which are committed
//	go run . large FILE   writes the second one with 20,000 more advisories, for measurements
package main

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	bolt "go.etcd.io/bbolt"
)

type advisory struct {
	source, pkg, id, fixed, severity string
	score                            float64
}

// Alpine edge has no end of life, so an image of it stays clean.
const alpine, debian = "alpine edge", "debian 12"

var first = []advisory{
	{alpine, "openssl", "CVE-2099-0001", "3.1.4-r6", "CRITICAL", 9.8},
	{alpine, "busybox", "CVE-2099-0002", "1.36.1-r19", "MEDIUM", 5.5},
	{debian, "nodejs", "CVE-2099-0004", "99.0-1", "HIGH", 7.5},
	{debian, "bash", "CVE-2099-0005", "", "LOW", 3.3},
	{"alpine 3.16", "openssl", "CVE-2099-0006", "3.1.4-r6", "HIGH", 7.5},
	{"ubuntu 18.04-ESM", "bash", "CVE-2099-0007", "99.0-1", "HIGH", 7.5},
	{"npm::tests", "lodash", "CVE-2099-0008", "4.17.21", "HIGH", 7.5},
}

var second = append([]advisory{{alpine, "zlib", "CVE-2099-0003", "1.3.1-r1", "CRITICAL", 9.1}}, first...)

var ranks = map[string]int{"LOW": 1, "MEDIUM": 2, "HIGH": 3, "CRITICAL": 4}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func put(tx *bolt.Tx, value any, key string, buckets ...string) {
	bucket := must(tx.CreateBucketIfNotExists([]byte(buckets[0])))
	for _, name := range buckets[1:] {
		bucket = must(bucket.CreateBucketIfNotExists([]byte(name)))
	}
	check(bucket.Put([]byte(key), must(json.Marshal(value))))
}

func write(path string, advisories []advisory) {
	folder := must(os.MkdirTemp("", "database"))
	defer os.RemoveAll(folder)
	plain := filepath.Join(folder, "trivy.db")
	db := must(bolt.Open(plain, 0o600, &bolt.Options{PageSize: 4096}))
	type object = map[string]any
	check(db.Update(func(tx *bolt.Tx) error {
		put(tx, object{"ID": "alpine", "Name": "Alpine Secdb"}, alpine, "data-source")
		put(tx, object{"ID": "debian", "Name": "Debian Security Tracker"}, debian, "data-source")
		for _, it := range advisories {
			versions := object{"FixedVersion": it.fixed}
			if strings.Contains(it.source, "::") {
				versions = object{"VulnerableVersions": []string{"<" + it.fixed}, "PatchedVersions": []string{it.fixed}}
			}
			put(tx, versions, it.id, it.source, it.pkg)
			put(tx, object{
				"Title":          it.pkg + ": an invented flaw",
				"Description":    "A flaw in " + it.pkg + " that exists only in tests.",
				"Severity":       it.severity,
				"VendorSeverity": object{"nvd": ranks[it.severity]},
				"CweIDs":         []string{"CWE-787"},
				"CVSS":           object{"nvd": object{"V3Score": it.score, "V3Vector": "CVSS:3.1/AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:H/A:H"}},
				"References":     []string{"https://advisories.example.org/" + it.id},
			}, it.id, "vulnerability")
		}
		return nil
	}))
	check(db.Close())
	file := must(os.Create(path))
	packed := must(gzip.NewWriterLevel(file, gzip.BestCompression))
	must(packed.Write(must(os.ReadFile(plain))))
	check(packed.Close())
	check(file.Close())
}

func main() {
	if len(os.Args) == 3 && os.Args[1] == "large" {
		large := second
		for n := range 20000 {
			large = append(large, advisory{alpine, fmt.Sprint("package-", n/2), fmt.Sprint("CVE-2098-", 10000+n), fmt.Sprint(n%8/7+1, ".0-r0"), "HIGH", 7.5})
		}
		write(os.Args[2], large)
		return
	}
	write("first.db.gz", first)
	write("second.db.gz", second)
}
