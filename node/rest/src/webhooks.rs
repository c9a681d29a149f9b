//! The routes about webhooks that a governed kind does not have by itself: deliveries, event types and the test. A
//! delivery is one execution with one task, both with its number as their id.

use std::fmt::Write as _;

use api_types::webhooks::{
    RegistryEventType, SupportedWebhookEventTypes, WebhookAttributes, WebhookExecution, WebhookJob, WebhookLastTrigger,
    WebhookMetrics, WebhookPayloadFormats, WebhookTask, WebhookTestResult,
};
use api_types::{Time, number, time};
use auth::policy::Resource::NotificationPolicy;
use auth::policy::Verb::{List, Read, Update};
use protocol::record::governed::Webhook;
use server::Response;
use webhooks::{WebhookDelivery, WebhookKind, WebhookTestError};

use crate::error::Error;
use crate::paged::Paged;
use crate::q::Field;
use crate::request::ApiRequest;
use crate::route::{Names, Param, Route, get, of, on_project, post, routes};
use crate::rules::Effect;
use crate::{error, sorted};

pub(super) const ROUTES: &[Route] = routes! { |req|
    "ListExecutionsOfWebhookPolicy" => executions(req).await,
        get("/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}/executions", "webhook", on_project(NotificationPolicy, Read),
            "The last 200 finished and the next 200 pending deliveries of a webhook at this site, the newest first.")
            .lists(of::<WebhookExecution>);
    "ListTasksOfWebhookExecution" => tasks(req).await,
        get("/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}/executions/{execution_id}/tasks", "webhook",
            on_project(NotificationPolicy, Read), "The one task of a delivery.")
            .lists(of::<WebhookTask>);
    "GetLogsOfWebhookTask" => log(req).await,
        get("/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}/executions/{execution_id}/tasks/{task_id}/log", "webhook",
            on_project(NotificationPolicy, Read), "The last ten attempts of a delivery.")
            .text();
    "testWebhook" => test(req).await,
        post(Effect::Change, "/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}/test", "webhook", on_project(NotificationPolicy, Update),
            "Sends a made-up push event at once, and tells how the receiver answered.")
            .gives(of::<WebhookTestResult>);
    "LastTrigger" => last_triggers(req).await,
        get("/projects/{project_name_or_id}/webhook/lasttrigger", "webhook", on_project(NotificationPolicy, Read),
            "For each webhook and event type, the last event in its log.")
            .gives(of::<Vec<WebhookLastTrigger>>).list_queries();
    "ListWebhookJobs" => jobs(req).await,
        get("/projects/{project_name_or_id}/webhook/jobs", "webhookjob", on_project(NotificationPolicy, List),
            "The deliveries of the webhook `policy_id`, in Harbor's older form.")
            .with(&[Param::number("policy_id", Names::Nothing), Param::text("status", Names::Nothing)]).lists(of::<WebhookJob>);
    "GetSupportedEventTypes" => supported(req),
        get("/projects/{project_name_or_id}/webhook/events", "webhook", on_project(NotificationPolicy, Read),
            "The event types and formats that webhooks can have.")
            .gives(of::<SupportedWebhookEventTypes>);
};

fn webhook(req: &ApiRequest<'_>, id: i64) -> Result<Webhook, Error> {
    req.call.services().webhooks.webhooks(req.project()?, Some(id))?.pop().ok_or_else(|| error::not_found("webhook"))
}

fn webhook_in_path(req: &ApiRequest<'_>) -> Result<Webhook, Error> {
    webhook(req, req.matched.id("webhook_policy_id")?)
}

async fn delivery_in_path(req: &ApiRequest<'_>) -> Result<WebhookDelivery, Error> {
    let (hook, number) = (webhook_in_path(req)?, u64::try_from(req.matched.id("execution_id")?).unwrap_or_default());
    let mut found = req.call.services().webhooks.webhook_deliveries(req.project()?, &hook, Some(number)).await?;
    found.pop().ok_or_else(|| error::not_found("execution"))
}

fn page(req: &ApiRequest<'_>, deliveries: Vec<WebhookDelivery>) -> Result<Paged<WebhookDelivery>, Error> {
    Ok(sorted::page(&req.list()?, deliveries.into_iter(), |delivery, key| match key {
        "id" => Some(Field::Number(number(delivery.number))),
        "status" => Some(Field::Text(delivery.status)),
        "event_type" => Some(Field::Text(delivery.event.kind.name())),
        "start_time" | "creation_time" => Some(Field::at(delivery.queued)),
        _ => None,
    }))
}

fn updated(delivery: &WebhookDelivery) -> Time {
    time(delivery.log.last().map_or(delivery.queued, |(at, _)| *at))
}

async fn executions(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (hook, services, permit) = (webhook_in_path(req)?, req.call.services(), req.project()?);
    let Paged { items, total, page } = page(req, services.webhooks.webhook_deliveries(permit, &hook, None).await?)?;
    let mut shown = Vec::new();
    for delivery in items {
        let count = |status| i64::from(delivery.status == status);
        shown.push(WebhookExecution {
            id: number(delivery.number),
            vendor_type: if WebhookKind::harbor_words(hook.format).0 == "slack" { "SLACK" } else { "WEBHOOK" }.into(),
            vendor_id: hook.id.into(),
            status: delivery.status.into(),
            status_message: delivery.message(),
            metrics: WebhookMetrics {
                task_count: 1,
                success_task_count: count("Success"),
                error_task_count: count("Error"),
                pending_task_count: count("Pending"),
                running_task_count: count("Running"),
            },
            trigger: "EVENT".into(),
            extra_attrs: WebhookAttributes {
                event_type: delivery.event.kind.name().into(),
                event_id: delivery.event.id.clone(),
                resource: delivery.event.resource(),
                attempts: delivery.attempts.into(),
                payload: services.webhooks.webhook_payload(permit, &hook, &delivery.event),
            },
            start_time: time(delivery.queued),
            end_time: delivery.ended.map_or(Time::NEVER, time),
        });
    }
    Paged { items: shown, total, page }.respond(&req.call.head.uri)
}

async fn tasks(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let task = |delivery: WebhookDelivery| WebhookTask {
        id: number(delivery.number),
        execution_id: number(delivery.number),
        status: delivery.status.into(),
        status_message: delivery.message(),
        run_count: delivery.attempts.into(),
        creation_time: time(delivery.queued),
        update_time: updated(&delivery),
        start_time: time(delivery.queued),
        end_time: delivery.ended.map_or(Time::NEVER, time),
    };
    page(req, vec![delivery_in_path(req).await?])?.map(task).respond(&req.call.head.uri)
}

async fn log(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let delivery = delivery_in_path(req).await?;
    if req.matched.id("task_id")? != number(delivery.number) {
        return Err(error::not_found("task"));
    }
    let mut text = format!("{} queued, with the id {}\n", time(delivery.queued), delivery.event.id);
    let first = (delivery.attempts as usize + 1).saturating_sub(delivery.log.len());
    for (attempt, (at, message)) in (first..).zip(&delivery.log) {
        let _ = writeln!(text, "{} attempt {attempt}: {message}", time(*at));
    }
    text.extend(delivery.next_attempt.map(|at| format!("the next attempt is at {}\n", time(at))));
    Ok(ApiRequest::text(text))
}

async fn test(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let outcome = req.call.services().webhooks.test_webhook(req.project()?, &webhook_in_path(req)?).await;
    ApiRequest::json(&outcome.map_err(|why| match why {
        WebhookTestError::Disabled | WebhookTestError::Stopped | WebhookTestError::Elsewhere(_) => {
            error::precondition(why.to_string())
        }
        WebhookTestError::Busy => Error::too_many(5, why.to_string()),
    })?)
}

async fn last_triggers(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, permit, mut all) = (req.call.services(), req.project()?, Vec::new());
    for hook in services.webhooks.webhooks(permit, None)? {
        let deliveries = services.webhooks.webhook_deliveries(permit, &hook, None).await?;
        all.extend(hook.event_types.iter().map(|name| {
            let last = deliveries.iter().find(|delivery| delivery.event.kind.name() == name);
            WebhookLastTrigger {
                policy_name: hook.name.clone(),
                event_type: name.clone(),
                enabled: !hook.disabled,
                creation_time: time(hook.created),
                last_trigger_time: last.map_or(Time::NEVER, |delivery| time(delivery.queued)),
            }
        }));
    }
    ApiRequest::json(&all)
}

async fn jobs(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (query, services, permit) = (req.call.query()?, req.call.services(), req.project()?);
    let id = query.one("policy_id")?.and_then(|id| id.parse().ok());
    let hook = webhook(req, id.ok_or_else(|| error::unprocessable("policy_id in query is required, as a number"))?)?;
    let statuses: Vec<_> = query.all("status").flat_map(|text| text.split(',')).filter(|it| !it.is_empty()).collect();
    let mut deliveries = services.webhooks.webhook_deliveries(permit, &hook, None).await?;
    deliveries.retain(|it| statuses.is_empty() || statuses.iter().any(|status| status.eq_ignore_ascii_case(it.status)));
    let (Paged { items, total, page }, mut shown) = (page(req, deliveries)?, Vec::new());
    for delivery in items {
        shown.push(WebhookJob {
            id: number(delivery.number),
            policy_id: hook.id.into(),
            event_type: delivery.event.kind.name().into(),
            notify_type: WebhookKind::harbor_words(hook.format).0.into(),
            status: delivery.status.into(),
            job_detail: services.webhooks.webhook_payload(permit, &hook, &delivery.event),
            creation_time: time(delivery.queued),
            update_time: updated(&delivery),
        });
    }
    Paged { items: shown, total, page }.respond(&req.call.head.uri)
}

fn supported(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.project()?;
    let formats = |kind: &str, formats: &[&str]| WebhookPayloadFormats {
        notify_type: kind.into(),
        formats: formats.iter().map(|&format| format.into()).collect(),
    };
    // Harbor's clients subscribe to all that is listed here.
    let of_projects = RegistryEventType::ALL.into_iter().filter(|one| !one.is_of_problem());
    ApiRequest::json(&SupportedWebhookEventTypes {
        event_type: of_projects.map(|one| one.name().to_owned()).collect(),
        notify_type: vec!["http".into(), "slack".into()],
        payload_formats: vec![formats("http", &["Default", "CloudEvents"]), formats("slack", &["Default"])],
    })
}
