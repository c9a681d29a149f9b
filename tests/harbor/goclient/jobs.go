package main

// Garbage collection, the job service, preheating and icons.

import (
	"encoding/base64"
	"strings"

	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/artifact"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/gc"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/icon"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/jobservice"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/preheat"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/client/schedule"
	"github.com/goharbor/go-client/pkg/sdk/v2.0/models"
)

func (w *walk) garbage() {
	const kind = "GARBAGE_COLLECTION"
	api := w.admin
	plan := func(when, cron string) *models.Schedule {
		parameters := map[string]any{"delete_untagged": false, "dry_run": true, "workers": 1}
		return &models.Schedule{Schedule: &models.ScheduleObj{Type: when, Cron: cron}, Parameters: parameters}
	}
	steer := func(t *step, queue, action string) {
		request := &models.ActionRequest{Action: action}
		_, err := api.Jobservice.ActionPendingJobs(ctx, &jobservice.ActionPendingJobsParams{JobType: queue, ActionRequest: request})
		t.answered(api, err, 200)
	}
	start := func(t *step) int64 {
		_, err := api.GC.CreateGCSchedule(ctx, &gc.CreateGCScheduleParams{Schedule: plan("Manual", "")})
		t.answered(api, err, 201)
		return t.located(api, "/api/v2.0/system/gc/")
	}
	reaches := func(t *step, id int64, status string) {
		t.that(eventually(func() bool {
			got, err := api.GC.GetGC(ctx, &gc.GetGCParams{GCID: id})
			return err == nil && got.Payload.JobStatus == status
		}), "not %s: %s", status, api.wire.body)
	}
	w.step("gc: run, log and history", func(t *step) {
		id := start(t)
		reaches(t, id, "Success")
		log, err := api.GC.GetGCLog(ctx, &gc.GetGCLogParams{GCID: id})
		t.answered(api, err, 200)
		t.that(strings.Contains(log.Payload, "dry run"), "%s", log.Payload)
		history, err := api.GC.GetGCHistory(ctx, &gc.GetGCHistoryParams{Sort: of("-creation_time")})
		t.answered(api, err, 200)
		t.that(t.total(api) >= 1 && strings.Contains(history.Payload[0].JobParameters, "freed_space"), "%s", api.wire.body)
	})
	w.step("gc: schedule", func(t *step) {
		_, err := api.GC.UpdateGCSchedule(ctx, &gc.UpdateGCScheduleParams{Schedule: plan("Weekly", "0 0 0 * * 0")})
		t.answered(api, err, 200)
		got, err := api.GC.GetGCSchedule(ctx, &gc.GetGCScheduleParams{})
		t.answered(api, err, 200)
		t.that(got.Payload.Schedule.Type == "Weekly" && dated(got.Payload.Schedule.NextScheduledTime), "%s", api.wire.body)
		all, err := api.Schedule.ListSchedules(ctx, &schedule.ListSchedulesParams{})
		t.answered(api, err, 200)
		t.that(has(all.Payload, func(one *models.ScheduleTask) bool { return one.VendorType == kind && one.Cron == "0 0 0 * * 0" }), "%s", api.wire.body)
	})
	w.step("job service: a paused queue holds a job until it is stopped", func(t *step) {
		steer(t, kind, "pause")
		id := start(t)
		queues, err := api.Jobservice.ListJobQueues(ctx, &jobservice.ListJobQueuesParams{})
		t.answered(api, err, 200)
		t.that(has(queues.Payload, func(one *models.JobQueue) bool { return one.JobType == kind && one.Paused && one.Count == 1 }), "%s", api.wire.body)
		_, err = api.GC.StopGC(ctx, &gc.StopGCParams{GCID: id})
		t.answered(api, err, 200)
		reaches(t, id, "Stopped")
		steer(t, kind, "resume")
	})
	w.step("job service: pause all schedules", func(t *step) {
		for _, action := range []string{"pause", "resume"} {
			steer(t, "SCHEDULER", action)
			got, err := api.Schedule.GetSchedulePaused(ctx, &schedule.GetSchedulePausedParams{JobType: "all"})
			t.answered(api, err, 200)
			same(t, "paused", got.Payload.Paused, action == "pause")
		}
	})
	w.step("job service: pools, workers, log and stop", func(t *step) {
		pools, err := api.Jobservice.GetWorkerPools(ctx, &jobservice.GetWorkerPoolsParams{})
		t.answered(api, err, 200)
		t.that(len(pools.Payload) == 1 && dated(pools.Payload[0].StartAt), "%s", api.wire.body)
		_, err = api.Jobservice.GetWorkers(ctx, &jobservice.GetWorkersParams{PoolID: pools.Payload[0].WorkerPoolID})
		t.answered(api, err, 200)
		t.jsonList(api)
		_, err = api.Jobservice.ActionGetJobLog(ctx, &jobservice.ActionGetJobLogParams{JobID: "gc-1"})
		t.answered(api, err, 200)
		_, err = api.Jobservice.StopRunningJob(ctx, &jobservice.StopRunningJobParams{JobID: "gc-999999"})
		t.answered(api, err, 404)
	})
}

func (w *walk) preheating(there pushed) {
	const name = "go-warm"
	api, project := w.admin, there.project
	policy := &models.PreheatPolicy{
		Name: name, Enabled: true, Trigger: `{"type":"manual","trigger_setting":{"cron":""}}`,
		Filters: `[{"type":"repository","value":"**"},{"type":"tag","value":"` + there.tags[0] + `"}]`,
	}
	w.step("preheat: the mesh is the one instance", func(t *step) {
		_, err := api.Preheat.ListProviders(ctx, &preheat.ListProvidersParams{})
		t.answered(api, err, 200)
		all, err := api.Preheat.ListInstances(ctx, &preheat.ListInstancesParams{})
		t.answered(api, err, 200)
		same(t, "instances", t.total(api), 1)
		mesh, err := api.Preheat.GetInstance(ctx, &preheat.GetInstanceParams{PreheatInstanceName: all.Payload[0].Name})
		t.answered(api, err, 200)
		_, err = api.Preheat.PingInstances(ctx, &preheat.PingInstancesParams{Instance: mesh.Payload})
		t.answered(api, err, 200)
		_, err = api.Preheat.CreateInstance(ctx, &preheat.CreateInstanceParams{Instance: &models.Instance{Name: "other", Vendor: "dragonfly"}})
		t.answered(api, err, 400)
		_, err = api.Preheat.DeleteInstance(ctx, &preheat.DeleteInstanceParams{PreheatInstanceName: mesh.Payload.Name})
		t.answered(api, err, 403)
		usable, err := api.Preheat.ListProvidersUnderProject(ctx, &preheat.ListProvidersUnderProjectParams{ProjectName: project})
		t.answered(api, err, 200)
		policy.ProviderID = usable.Payload[0].ID
	})
	w.step("preheat: create and change a policy", func(t *step) {
		_, err := api.Preheat.CreatePolicy(ctx, &preheat.CreatePolicyParams{ProjectName: project, Policy: policy})
		t.answered(api, err, 201)
		got, err := api.Preheat.GetPolicy(ctx, &preheat.GetPolicyParams{ProjectName: project, PreheatPolicyName: name})
		t.answered(api, err, 200)
		same(t, "filters", got.Payload.Filters, policy.Filters)
		got.Payload.Description = "for the tills"
		_, err = api.Preheat.UpdatePolicy(ctx, &preheat.UpdatePolicyParams{ProjectName: project, PreheatPolicyName: name, Policy: got.Payload})
		t.answered(api, err, 200)
		all, err := api.Preheat.ListPolicies(ctx, &preheat.ListPoliciesParams{ProjectName: project, Q: of("name=" + name)})
		t.answered(api, err, 200)
		t.that(len(all.Payload) == 1 && all.Payload[0].Description == "for the tills", "%s", api.wire.body)
	})
	w.step("preheat: run it, and follow it", func(t *step) {
		_, err := api.Preheat.ManualPreheat(ctx, &preheat.ManualPreheatParams{ProjectName: project, PreheatPolicyName: name, Policy: policy})
		t.answered(api, err, 201)
		id := t.located(api, "/api/v2.0/projects/"+project+"/preheat/policies/"+name+"/executions/")
		t.that(eventually(func() bool {
			got, err := api.Preheat.GetExecution(ctx, &preheat.GetExecutionParams{ProjectName: project, PreheatPolicyName: name, ExecutionID: id})
			return err == nil && got.Payload.Status == "Success" && got.Payload.Metrics.SuccessTaskCount == 1
		}), "%s", api.wire.body)
		_, err = api.Preheat.ListExecutions(ctx, &preheat.ListExecutionsParams{ProjectName: project, PreheatPolicyName: name})
		t.answered(api, err, 200)
		tasks, err := api.Preheat.ListTasks(ctx, &preheat.ListTasksParams{ProjectName: project, PreheatPolicyName: name, ExecutionID: id})
		t.answered(api, err, 200)
		log, err := api.Preheat.GetPreheatLog(ctx, &preheat.GetPreheatLogParams{ProjectName: project, PreheatPolicyName: name, ExecutionID: id, TaskID: tasks.Payload[0].ID})
		t.answered(api, err, 200)
		t.that(strings.Contains(log.Payload, "holds 1 of 1"), "%s", log.Payload)
		_, err = api.Preheat.StopExecution(ctx, &preheat.StopExecutionParams{ProjectName: project, PreheatPolicyName: name, ExecutionID: id, Execution: &models.Execution{Status: "Stopped"}})
		t.answered(api, err, 400)
	})
	w.step("preheat: delete the policy", func(t *step) {
		_, err := api.Preheat.DeletePolicy(ctx, &preheat.DeletePolicyParams{ProjectName: project, PreheatPolicyName: name})
		t.answered(api, err, 200)
	})
}

func (w *walk) icons(there pushed) {
	w.step("icon: of a report", func(t *step) {
		report, err := w.admin.Artifact.GetArtifact(ctx, &artifact.GetArtifactParams{ProjectName: there.project, RepositoryName: escaped(there.repository), Reference: there.accessory})
		t.answered(w.admin, err, 200)
		got, err := w.stranger.Icon.GetIcon(ctx, &icon.GetIconParams{Digest: report.Payload.Icon})
		t.answered(w.stranger, err, 200)
		picture, err := base64.StdEncoding.DecodeString(got.Payload.Content)
		t.that(err == nil && len(picture) > 0 && strings.HasPrefix(got.Payload.ContentType, "image/"), "%s", w.stranger.wire.body)
	})
}
