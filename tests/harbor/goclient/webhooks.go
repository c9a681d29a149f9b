package main

// Webhooks, with a receiver on loopback.

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/artifact"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/webhook"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/webhookjob"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/models"
)

func (w *walk) webhooks(there pushed) {
	s, project := w.admin, there.project
	var heard atomic.Value
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		var event struct{ Type string }
		_ = json.NewDecoder(request.Body).Decode(&event)
		heard.Store(event.Type + " " + request.Header.Get("Authorization"))
	}))
	defer receiver.Close()
	var id int64

	w.step("a webhook is created, read and changed", func(t *step) {
		allowed := w.raw(w.name, w.password, "PUT", "/api/v2.0/configurations", `{"webhook_allowed_networks":"127.0.0.1"}`)
		same(t, "the status of the setting", allowed.wire.status, 200)
		known, err := s.Webhook.GetSupportedEventTypes(ctx, &webhook.GetSupportedEventTypesParams{ProjectNameOrID: project})
		t.answered(s, err, 200)
		same(t, "the first event type", known.Payload.EventType[0], "PUSH_ARTIFACT")
		target := &models.WebhookTargetObject{Type: "http", Address: receiver.URL, AuthHeader: "Bearer go"}
		policy := &models.WebhookPolicy{Name: "ci", Enabled: true, EventTypes: []string{"PUSH_ARTIFACT"}, Targets: []*models.WebhookTargetObject{target}}
		_, err = s.Webhook.CreateWebhookPolicyOfProject(ctx, &webhook.CreateWebhookPolicyOfProjectParams{ProjectNameOrID: project, Policy: policy})
		t.answered(s, err, 201)
		all, err := s.Webhook.ListWebhookPoliciesOfProject(ctx, &webhook.ListWebhookPoliciesOfProjectParams{ProjectNameOrID: project})
		t.answered(s, err, 200)
		id = all.Payload[0].ID
		got, err := s.Webhook.GetWebhookPolicyOfProject(ctx, &webhook.GetWebhookPolicyOfProjectParams{ProjectNameOrID: project, WebhookPolicyID: id})
		t.answered(s, err, 200)
		got.Payload.Targets[0].PayloadFormat = "CloudEvents"
		_, err = s.Webhook.UpdateWebhookPolicyOfProject(ctx, &webhook.UpdateWebhookPolicyOfProjectParams{ProjectNameOrID: project, WebhookPolicyID: id, Policy: got.Payload})
		t.answered(s, err, 200)
	})
	w.step("a delivery is an execution, a task, a log, a job and a last trigger", func(t *step) {
		_, err := s.Artifact.CreateTag(ctx, &artifact.CreateTagParams{
			ProjectName: project, RepositoryName: url.PathEscape(there.repository), Reference: there.image, Tag: &models.Tag{Name: "hooked"},
		})
		t.answered(s, err, 201)
		var execution int64
		t.that(eventually(func() bool {
			all, err := s.Webhook.ListExecutionsOfWebhookPolicy(ctx, &webhook.ListExecutionsOfWebhookPolicyParams{ProjectNameOrID: project, WebhookPolicyID: id})
			if err == nil && len(all.Payload) == 1 && all.Payload[0].Status == "Success" {
				execution = all.Payload[0].ID
			}
			return execution != 0
		}), "no delivery succeeded")
		same(t, "what the receiver got", heard.Load(), any("harbor.artifact.pushed Bearer go"))
		tasks, err := s.Webhook.ListTasksOfWebhookExecution(ctx, &webhook.ListTasksOfWebhookExecutionParams{ProjectNameOrID: project, WebhookPolicyID: id, ExecutionID: execution})
		t.answered(s, err, 200)
		log, err := s.Webhook.GetLogsOfWebhookTask(ctx, &webhook.GetLogsOfWebhookTaskParams{ProjectNameOrID: project, WebhookPolicyID: id, ExecutionID: execution, TaskID: tasks.Payload[0].ID})
		t.answered(s, err, 200)
		t.that(strings.Contains(log.Payload, "answered 200"), "the log is %q", log.Payload)
		jobs, err := s.Webhookjob.ListWebhookJobs(ctx, &webhookjob.ListWebhookJobsParams{ProjectNameOrID: project, PolicyID: id})
		t.answered(s, err, 200)
		same(t, "the job's event", jobs.Payload[0].EventType, "PUSH_ARTIFACT")
		last, err := s.Webhook.LastTrigger(ctx, &webhook.LastTriggerParams{ProjectNameOrID: project})
		t.answered(s, err, 200)
		t.that(dated(last.Payload[0].LastTriggerTime), "the last trigger has no time")
	})
	w.step("a webhook is deleted", func(t *step) {
		for _, status := range []int{200, 404} {
			_, err := s.Webhook.DeleteWebhookPolicyOfProject(ctx, &webhook.DeleteWebhookPolicyOfProjectParams{ProjectNameOrID: project, WebhookPolicyID: id})
			t.answered(s, err, status)
		}
		_, err := s.Artifact.DeleteTag(ctx, &artifact.DeleteTagParams{
			ProjectName: project, RepositoryName: url.PathEscape(there.repository), Reference: there.image, TagName: "hooked",
		})
		t.answered(s, err, 200)
	})
}
