package main

// Retention and immutable tags.

import (
	"strconv"
	"strings"

	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/artifact"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/immutable"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/project"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/retention"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/models"
)

func (w *walk) retention(there pushed) {
	var id, run int64
	read := func(t *step) *models.Project {
		got, err := w.admin.Project.GetProject(ctx, &project.GetProjectParams{ProjectNameOrID: there.project})
		t.answered(w.admin, err, 200)
		return got.Payload
	}
	w.step("retention: templates", func(t *step) {
		got, err := w.admin.Retention.GetRentenitionMetadata(ctx, &retention.GetRentenitionMetadataParams{})
		t.answered(w.admin, err, 200)
		same(t, "the number of templates", len(got.Payload.Templates), 5)
	})
	w.step("retention: a policy is created, found by its project and changed", func(t *step) {
		policy := &models.RetentionPolicy{
			Algorithm: "or",
			Scope:     &models.RetentionPolicyScope{Level: "project", Ref: int64(read(t).ProjectID)},
			Trigger:   &models.RetentionRuleTrigger{Kind: "Schedule", Settings: map[string]any{"cron": ""}},
		}
		_, err := w.admin.Retention.CreateRetention(ctx, &retention.CreateRetentionParams{Policy: policy})
		t.answered(w.admin, err, 201)
		id = t.located(w.admin, "/api/v2.0/retentions/")
		same(t, "retention_id", *read(t).Metadata.RetentionID, strconv.FormatInt(id, 10))
		policy.Rules = []*models.RetentionRule{{
			Action: "retain", Template: "latestPushedK", Params: map[string]any{"latestPushedK": 1},
			ScopeSelectors: map[string][]models.RetentionSelector{"repository": {{Kind: "doublestar", Decoration: "repoMatches", Pattern: "**"}}},
			TagSelectors:   []*models.RetentionSelector{{Kind: "doublestar", Decoration: "matches", Pattern: "**"}},
		}}
		_, err = w.admin.Retention.UpdateRetention(ctx, &retention.UpdateRetentionParams{ID: id, Policy: policy})
		t.answered(w.admin, err, 200)
		got, err := w.admin.Retention.GetRetention(ctx, &retention.GetRetentionParams{ID: id})
		t.answered(w.admin, err, 200)
		same(t, "the template", got.Payload.Rules[0].Template, "latestPushedK")
		_, err = w.stranger.Retention.GetRetention(ctx, &retention.GetRetentionParams{ID: id})
		t.answered(w.stranger, err, 401)
	})
	w.step("retention: a dry run has tasks with logs", func(t *step) {
		_, _, err := w.admin.Retention.TriggerRetentionExecution(ctx, &retention.TriggerRetentionExecutionParams{ID: id, Body: retention.TriggerRetentionExecutionBody{DryRun: true}})
		t.answered(w.admin, err, 201)
		t.that(eventually(func() bool {
			got, err := w.admin.Retention.ListRetentionExecutions(ctx, &retention.ListRetentionExecutionsParams{ID: id})
			t.answered(w.admin, err, 200)
			run = got.Payload[0].ID
			return got.Payload[0].DryRun && got.Payload[0].Status == "Success"
		}), "%s", w.admin.wire.body)
		tasks, err := w.admin.Retention.ListRetentionTasks(ctx, &retention.ListRetentionTasksParams{ID: id, Eid: run})
		t.answered(w.admin, err, 200)
		same(t, "the repository", tasks.Payload[0].Repository, there.repository)
		log, err := w.admin.Retention.GetRetentionTaskLog(ctx, &retention.GetRetentionTaskLogParams{ID: id, Eid: run, Tid: tasks.Payload[0].ID})
		t.answered(w.admin, err, 200)
		t.that(strings.Contains(log.Payload, there.index), "%s", log.Payload)
		_, err = w.admin.Retention.OperateRetentionExecution(ctx, &retention.OperateRetentionExecutionParams{ID: id, Eid: run, Body: retention.OperateRetentionExecutionBody{Action: "stop"}})
		t.answered(w.admin, err, 200)
		_, err = w.admin.Retention.DeleteRetention(ctx, &retention.DeleteRetentionParams{ID: id})
		t.answered(w.admin, err, 200)
	})
	w.step("immutable: a rule protects a tag until it is deleted", func(t *step) {
		rule := &models.ImmutableRule{
			Action: "immutable", Template: "immutable_template",
			ScopeSelectors: map[string][]models.ImmutableSelector{"repository": {{Kind: "doublestar", Decoration: "repoMatches", Pattern: "**"}}},
			TagSelectors:   []*models.ImmutableSelector{{Kind: "doublestar", Decoration: "matches", Pattern: there.indexTag}},
		}
		create := &immutable.CreateImmuRuleParams{ProjectNameOrID: there.project, ImmutableRule: rule}
		_, err := w.admin.Immutable.CreateImmuRule(ctx, create)
		t.answered(w.admin, err, 201)
		_, err = w.admin.Immutable.CreateImmuRule(ctx, create)
		t.answered(w.admin, err, 409)
		_, err = w.admin.Artifact.DeleteArtifact(ctx, &artifact.DeleteArtifactParams{ProjectName: there.project, RepositoryName: strings.ReplaceAll(there.repository, "/", "%2F"), Reference: there.indexTag})
		t.answered(w.admin, err, 412)
		all, err := w.admin.Immutable.ListImmuRules(ctx, &immutable.ListImmuRulesParams{ProjectNameOrID: there.project})
		t.answered(w.admin, err, 200)
		rule = all.Payload[0]
		rule.Disabled = true
		_, err = w.admin.Immutable.UpdateImmuRule(ctx, &immutable.UpdateImmuRuleParams{ProjectNameOrID: there.project, ImmutableRuleID: rule.ID, ImmutableRule: rule})
		t.answered(w.admin, err, 200)
		_, err = w.admin.Immutable.DeleteImmuRule(ctx, &immutable.DeleteImmuRuleParams{ProjectNameOrID: there.project, ImmutableRuleID: rule.ID})
		t.answered(w.admin, err, 200)
	})
}
