package main

// Scanners, scans, what they found, its export, and the system's allowlist.

import (
	"bytes"
	"net/url"
	"strings"
	"time"

	"github.com/go-openapi/strfmt"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/artifact"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/project"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/scan"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/scan_all"
	export "github.com/goharbor/go-client/pkg/sdk/v2.0/client/scan_data_export"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/scanner"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/securityhub"
	allowlist "github.com/goharbor/go-client/pkg/sdk/v2.0/client/system_cve_allowlist"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/models"
)

const (
	reportType = "application/vnd.security.vulnerability.report; version=1.1"
	// What the adapter finds in every image.
	foundCVE = "CVE-2023-2650"
)

// atLast waits for a scan, which takes longer than what happens beside a request.
func atLast(holds func() bool) bool {
	for end := time.Now().Add(4 * patience); time.Now().Before(end); {
		if eventually(holds) {
			return true
		}
	}
	return false
}

func (w *walk) scans(there pushed, adapter, token string) {
	s, repository, uuid := w.admin, url.PathEscape(there.repository), ""
	get := func(t *step, reference string) *models.Artifact {
		got, err := s.Artifact.GetArtifact(ctx, &artifact.GetArtifactParams{
			ProjectName: there.project, RepositoryName: repository, Reference: reference,
			WithScanOverview: of(true), WithSbomOverview: of(true), XAcceptVulnerabilities: of(reportType),
		})
		t.answered(s, err, 200)
		return got.Payload
	}
	start := func(t *step, reference, kind string) {
		_, err := s.Scan.ScanArtifact(ctx, &scan.ScanArtifactParams{
			ProjectName: there.project, RepositoryName: repository, Reference: reference, ScanType: &models.ScanType{ScanType: kind},
		})
		t.answered(s, err, 202)
	}
	registration := &models.ScannerRegistrationReq{Name: of("lookout"), URL: of(strfmt.URI(adapter)), Auth: "Bearer", AccessCredential: token}

	w.step("a scanner is tried", func(t *step) {
		for secret, status := range map[string]int{token: 200, "wrong": 400} {
			settings := &models.ScannerRegistrationSettings{Name: registration.Name, URL: registration.URL, Auth: "Bearer", AccessCredential: secret}
			_, err := s.Scanner.PingScanner(ctx, &scanner.PingScannerParams{Settings: settings})
			t.answered(s, err, status)
		}
	})
	w.step("the first scanner becomes the default", func(t *step) {
		made, err := s.Scanner.CreateScanner(ctx, &scanner.CreateScannerParams{Registration: registration})
		t.answered(s, err, 201)
		uuid = strings.TrimPrefix(made.Location, "/api/v2.0/scanners/")
		_, err = s.Scanner.CreateScanner(ctx, &scanner.CreateScannerParams{Registration: registration})
		t.answered(s, err, 409)
		all, err := s.Scanner.ListScanners(ctx, &scanner.ListScannersParams{})
		t.answered(s, err, 200)
		t.that(all.XTotalCount == 1 && all.Payload[0].UUID == uuid && *all.Payload[0].IsDefault, "%s", s.wire.body)
		t.that(!bytes.Contains(s.wire.body, []byte(token)), "the secret is shown")
	})
	w.step("an update without the secret keeps it", func(t *step) {
		registration.AccessCredential, registration.Description = "", "on the loopback"
		_, err := s.Scanner.UpdateScanner(ctx, &scanner.UpdateScannerParams{RegistrationID: uuid, Registration: registration})
		t.answered(s, err, 200)
		got, err := s.Scanner.GetScannerMetadata(ctx, &scanner.GetScannerMetadataParams{RegistrationID: uuid})
		t.answered(s, err, 200)
		t.that(got.Payload.Scanner.Name == "Lookout" && len(got.Payload.Capabilities) == 2, "%s", s.wire.body)
	})
	w.step("a project's scanner precedes the default", func(t *step) {
		other := &models.ScannerRegistrationReq{Name: of("other"), URL: registration.URL}
		made, err := s.Scanner.CreateScanner(ctx, &scanner.CreateScannerParams{Registration: other})
		t.answered(s, err, 201)
		_, err = s.Scanner.SetScannerAsDefault(ctx, &scanner.SetScannerAsDefaultParams{
			RegistrationID: strings.TrimPrefix(made.Location, "/api/v2.0/scanners/"), Payload: &models.IsDefault{IsDefault: true},
		})
		t.answered(s, err, 200)
		chosen := func() *models.ScannerRegistration {
			got, err := s.Project.GetScannerOfProject(ctx, &project.GetScannerOfProjectParams{ProjectNameOrID: there.project})
			t.answered(s, err, 200)
			return got.Payload
		}
		same(t, "the default", chosen().Name, "other")
		all, err := s.Project.ListScannerCandidatesOfProject(ctx, &project.ListScannerCandidatesOfProjectParams{ProjectNameOrID: there.project})
		t.answered(s, err, 200)
		same(t, "the candidates", all.XTotalCount, 2)
		_, err = s.Project.SetScannerOfProject(ctx, &project.SetScannerOfProjectParams{ProjectNameOrID: there.project, Payload: &models.ProjectScanner{UUID: &uuid}})
		t.answered(s, err, 200)
		t.that(chosen().UUID == uuid && chosen().Health == "healthy", "%s", s.wire.body)
	})
	w.step("an index is scanned", func(t *step) {
		start(t, there.indexTag, "vulnerability")
		var overview models.NativeReportSummary
		t.that(atLast(func() bool {
			overview = get(t, there.indexTag).ScanOverview[reportType]
			return overview.ScanStatus == "Success" && overview.CompletePercent == 100
		}), "%s", s.wire.body)
		t.that(overview.Severity == "High" && overview.Summary.Fixable == 1 && overview.Summary.Summary["High"] == 1, "%s", s.wire.body)
		t.that(dated(overview.EndTime) && overview.Scanner.Name == "Lookout", "%s", s.wire.body)
	})
	w.step("the log of a scan, and a stop after its end", func(t *step) {
		log, err := s.Scan.GetReportLog(ctx, &scan.GetReportLogParams{
			ProjectName: there.project, RepositoryName: repository, Reference: there.image,
			ReportID: get(t, there.image).ScanOverview[reportType].ReportID,
		})
		t.answered(s, err, 200)
		t.that(strings.Contains(log.Payload, "Lookout"), "%s", log.Payload)
		_, err = s.Scan.StopScanArtifact(ctx, &scan.StopScanArtifactParams{
			ProjectName: there.project, RepositoryName: repository, Reference: there.image, ScanType: &models.ScanType{ScanType: "vulnerability"},
		})
		t.answered(s, err, 202)
	})
	w.step("the report", func(t *step) {
		// The client takes the answer for a string, and so can't read Harbor's either.
		raw := w.raw(w.name, w.password, "GET", get(t, there.image).AdditionLinks["vulnerabilities"].Href, "")
		t.answered(raw, nil, 200)
		t.that(bytes.Contains(raw.wire.body, []byte(foundCVE)), "%s", raw.wire.body)
	})
	w.step("an SBOM is made", func(t *step) {
		start(t, there.image, "sbom")
		var got *models.Artifact
		t.that(atLast(func() bool {
			got = get(t, there.image)
			return got.SbomOverview != nil && got.SbomOverview.ScanStatus == "Success"
		}), "%s", s.wire.body)
		raw := w.raw(w.name, w.password, "GET", got.AdditionLinks["sboms"].Href, "")
		t.answered(raw, nil, 200)
		t.that(bytes.Contains(raw.wire.body, []byte("SPDX-2.3")), "%s", raw.wire.body)
	})
	w.step("the security hub", func(t *step) {
		summary, err := s.Securityhub.GetSecuritySummary(ctx, &securityhub.GetSecuritySummaryParams{WithDangerousCVE: of(true), WithDangerousArtifact: of(true)})
		t.answered(s, err, 200)
		t.that(summary.Payload.HighCnt == 2 && summary.Payload.DangerousCves[0].CVEID == foundCVE && len(summary.Payload.DangerousArtifacts) == 2, "%s", s.wire.body)
		found, err := s.Securityhub.ListVulnerabilities(ctx, &securityhub.ListVulnerabilitiesParams{
			Q: of("cvss_score_v3=[7~10],severity=High,tag=" + there.tags[0]), WithTag: of(true), TuneCount: of(true),
		})
		t.answered(s, err, 200)
		t.that(found.XTotalCount == 1 && found.Payload[0].Digest == there.image && found.Payload[0].CvssV3Score == 7.5 && len(found.Payload[0].Tags) == 3, "%s", s.wire.body)
	})
	w.step("an export", func(t *step) {
		criteria := &models.ScanDataExportRequest{JobName: "all", Projects: []int64{get(t, there.image).ProjectID}}
		job, err := s.ScanDataExport.ExportScanData(ctx, &export.ExportScanDataParams{XScanDataType: reportType, Criteria: criteria})
		t.answered(s, err, 200)
		one, err := s.ScanDataExport.GetScanDataExportExecution(ctx, &export.GetScanDataExportExecutionParams{ExecutionID: job.Payload.ID})
		t.answered(s, err, 200)
		t.that(one.Payload.Status == "Success" && one.Payload.FilePresent && one.Payload.UserName == w.name, "%s", s.wire.body)
		all, err := s.ScanDataExport.GetScanDataExportExecutionList(ctx, &export.GetScanDataExportExecutionListParams{})
		t.answered(s, err, 200)
		same(t, "the exports", len(all.Payload.Items), 1)
		var file bytes.Buffer
		_, err = s.ScanDataExport.DownloadScanData(ctx, &export.DownloadScanDataParams{ExecutionID: job.Payload.ID}, &file)
		t.answered(s, err, 200)
		same(t, "the rows", strings.Count(file.String(), foundCVE), 2)
	})
	w.step("everything is scanned, now and by a schedule", func(t *step) {
		_, err := s.ScanAll.CreateScanAllSchedule(ctx, &scan_all.CreateScanAllScheduleParams{Schedule: &models.Schedule{Schedule: &models.ScheduleObj{Type: "Manual"}}})
		t.answered(s, err, 201)
		t.that(atLast(func() bool {
			got, err := s.ScanAll.GetLatestScanAllMetrics(ctx, &scan_all.GetLatestScanAllMetricsParams{})
			t.answered(s, err, 200)
			return !got.Payload.Ongoing && got.Payload.Total > 0 && got.Payload.Completed == got.Payload.Total
		}), "%s", s.wire.body)
		_, err = s.ScanAll.UpdateScanAllSchedule(ctx, &scan_all.UpdateScanAllScheduleParams{Schedule: &models.Schedule{Schedule: &models.ScheduleObj{Type: "Daily", Cron: "0 0 0 * * *"}}})
		t.answered(s, err, 200)
		got, err := s.ScanAll.GetScanAllSchedule(ctx, &scan_all.GetScanAllScheduleParams{})
		t.answered(s, err, 200)
		same(t, "the schedule", got.Payload.Schedule.Cron, "0 0 0 * * *")
	})
	w.step("the system's allowlist", func(t *step) {
		list := &models.CVEAllowlist{Items: []*models.CVEAllowlistItem{{CVEID: foundCVE}}, ExpiresAt: of(int64(4102444800))}
		_, err := s.SystemCVEAllowlist.PutSystemCVEAllowlist(ctx, &allowlist.PutSystemCVEAllowlistParams{Allowlist: list})
		t.answered(s, err, 200)
		got, err := s.SystemCVEAllowlist.GetSystemCVEAllowlist(ctx, &allowlist.GetSystemCVEAllowlistParams{})
		t.answered(s, err, 200)
		t.that(len(got.Payload.Items) == 1 && got.Payload.Items[0].CVEID == foundCVE && *got.Payload.ExpiresAt == *list.ExpiresAt, "%s", s.wire.body)
	})
	w.step("a scanner is deleted", func(t *step) {
		gone, err := s.Scanner.DeleteScanner(ctx, &scanner.DeleteScannerParams{RegistrationID: uuid})
		t.answered(s, err, 200)
		same(t, "its description", gone.Payload.Description, registration.Description)
		for _, absent := range []string{uuid, "9b0c7a52-6d5e-11ef-8c3b-0242ac120002"} {
			_, err = s.Scanner.GetScanner(ctx, &scanner.GetScannerParams{RegistrationID: absent})
			t.answered(s, err, 404)
		}
	})
}
