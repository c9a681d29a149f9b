//! Webhooks of a project. Their events are queued and sent in `collect` and `send`.
//!
//! A request has the receiver either in Harbor's `targets` or in plain fields. The secrets are used only with the URL and
//! the certificate check that they were given for.

use api_types::Hidden;
use api_types::webhooks::{RegistryEventType, WebhookPolicy, WebhookPolicyReq, WebhookTargetObject, WebhookTargetReq};
use auth::policy::{ProjectPermit, Resource};
use client::ReceiverUrl;
use model::{ModelError, ModelSnapshot, StoredItem as _, TextRules};
use protocol::record::governed::{Webhook, WebhookFormat};
use protocol::record::{RecordKind, ScopeId};
use resources::FieldInput::{Secret, Set, Switch, Text, Word};
use resources::{
    FieldDefault, FieldSpec, GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes,
    KindSpec, SECRET_MASK, SecretChange, SecretContext, SecretRules, assign, check_overridden, from_word, invalid,
    secret_of, word_of,
};
use serde::{Deserialize, Serialize};

use crate::payload::signing_key;
use crate::{EACH_SITE, Webhooks};

/// The most bytes of a URL, and of a secret.
const MAX_URL: usize = 2048;
const MAX_SECRET: usize = 4096;

/// Webhooks.
#[derive(Debug)]
pub struct WebhookKind;

/// A requested change of a webhook.
#[derive(Debug)]
pub struct WebhookChange {
    request: WebhookPolicyReq,
    /// The key of the node that saves it.
    node: String,
}

impl From<WebhookPolicyReq> for WebhookChange {
    fn from(request: WebhookPolicyReq) -> Self {
        Self { request, node: String::new() }
    }
}

/// The sealed secrets of a webhook.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WebhookSecrets {
    pub(crate) auth_header: Option<Hidden>,
    pub(crate) signing_secret: Option<Hidden>,
}

const FIELDS: &[FieldSpec] = &[
    FieldSpec::new("url", Text("URL"), "Where events are posted. Changing it removes the secrets").required(),
    FieldSpec::new(
        "event_types",
        Set("TYPE"),
        "Send events of this type: push, pull, delete, delete-tag, scan-completed, scan-failed, scan-stopped, \
         quota-exceeded, quota-warning, replication, retention, problem-opened, problem-resolved. Repeatable",
    )
    .flag("event")
    .required(),
    FieldSpec::new("format", Word(&["default", "cloudevents", "slack"]), "The body; default is Harbor's"),
    FieldSpec::new("description", Text("TEXT"), "Description"),
    FieldSpec::new("auth_header", Secret, "File with the value of the header Authorization, kept on this node only")
        .flag("auth-header-file"),
    FieldSpec::new("signing_secret", Secret, "File with the key that signs deliveries, kept on this node only")
        .flag("signing-secret-file"),
    FieldSpec::new(
        "site",
        Text("SITE"),
        "The site that sends; \"\" for the one that created it. With *, each site sends its own events",
    )
    .flag("sent-by"),
    FieldSpec::new("insecure", Switch, "Do not verify the receiver's certificate. Changing it removes the secrets"),
    FieldSpec::new("enabled", Switch, "Whether events are sent").by_default(FieldDefault::On),
];

impl GovernedResource for WebhookKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::WEBHOOK,
        noun: "webhook",
        access: KindAccess::Project(Resource::NotificationPolicy),
        limit: 50,
        routes: KindRoutes {
            path: "/projects/{project_name_or_id}/webhook/policies/{webhook_policy_id}",
            tag: "webhook",
            filters: &[],
            list: ("ListWebhookPoliciesOfProject", "List webhooks, and how their deliveries stand."),
            create: Some(("CreateWebhookPolicyOfProject", "Create a webhook.")),
            get: ("GetWebhookPolicyOfProject", "Show a webhook."),
            update: ("UpdateWebhookPolicyOfProject", "Change a webhook. Settings that are not given stay unchanged."),
            delete: Some(("DeleteWebhookPolicyOfProject", "Delete a webhook, with its log and the events that wait.")),
        },
        commands: Some(KindCommands {
            word: "webhook",
            section: "webhooks",
            about: "Manage webhooks, which post a project's events to a URL",
            columns: &[
                ("NAME", "/name"),
                ("URL", "/url"),
                ("EVENTS", "/event_types"),
                ("STATE", "/delivery/state"),
                ("PENDING", "/delivery/pending"),
                ("MESSAGE", "/delivery/message"),
            ],
            fields: FIELDS,
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-webhook", "url": "https://hook.example/in", "enabled": false,
            "event_types": ["PUSH_ARTIFACT"], "auth_header": "example-secret"}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = Some(SecretRules {
        purpose: "webhook-secrets",
        created: |hook| hook.created,
        bound_to: destination,
        change: change_secrets,
    });
    const WRITES_UNCHANGED: bool = false;

    type Service = Webhooks;
    type Item = Webhook;
    type Create = WebhookPolicyReq;
    type Update = WebhookPolicyReq;
    type Change = WebhookChange;
    type Answer = WebhookPolicy;

    fn apply(WebhookChange { request, node }: &WebhookChange, hook: &mut Webhook) -> Result<(), ModelError> {
        if hook.id == 0 {
            hook.origin.clone_from(node);
        }
        assign(&mut hook.name, &request.name);
        assign(&mut hook.description, &request.description);
        assign(&mut hook.site, &request.site);
        assign(&mut hook.disabled, &request.enabled.map(|enabled| !enabled));
        if let Some(words) = &request.event_types {
            let types = RegistryEventType::read_all(words.iter().map(String::as_str)).map_err(invalid)?;
            hook.event_types = types.into_iter().map(|one| one.name().to_owned()).collect();
        }
        apply_receiver(request, hook)?;
        TextRules::name("a webhook's name", 128).check(&hook.name)?;
        TextRules::text("a webhook's description", 1024).check(&hook.description)?;
        TextRules::text("a webhook's site", 128).check(&hook.site)?;
        TextRules::name("a webhook's URL", MAX_URL).check(&hook.url)?;
        if ReceiverUrl::parse(&hook.url).is_none() {
            return Err(invalid(
                "a webhook's URL must be http://HOST/PATH or https://HOST/PATH, without spaces. Put a login into auth_header",
            ));
        }
        if hook.event_types.is_empty() {
            return Err(invalid("a webhook needs at least one event type, such as PUSH_ARTIFACT"));
        }
        Ok(())
    }

    fn attribute(snapshot: &ModelSnapshot, permit: &ProjectPermit, old: Option<&Webhook>, new: &mut Webhook) {
        crate::author::assign(snapshot, permit.project().scope, permit.holder(), old, new);
    }

    fn check(context: &ItemContext<'_>, old: Option<&Webhook>, new: &Webhook) -> Result<(), ModelError> {
        if !context.is_administrator && old.into_iter().chain([new]).any(crate::problems::is_subscribed) {
            let why = "only a system administrator may save a webhook for problems: they concern all projects";
            return Err(ModelError::Refused(why.into()));
        }
        if ["", EACH_SITE].contains(&new.site.as_str()) || old.is_some_and(|old| old.site == new.site) {
            return Ok(());
        }
        let mesh = context.site;
        let holders = context.scope.map(|scope| mesh.records().present().holders(&scope)).unwrap_or_default();
        if mesh.node_let_in(&new.site).is_some_and(|node| holders.contains(&node)) {
            return Ok(());
        }
        Err(invalid(format!("no site named {:?} holds this project, so it can't send its events", new.site)))
    }

    fn reserved(hook: &Webhook) -> Option<&'static str> {
        crate::problems::is_subscribed(hook)
            .then_some("only a system administrator may delete a webhook for problems: they concern all projects")
    }

    fn in_use(_: &ModelSnapshot, _: &Webhook) -> Option<String> {
        None
    }

    async fn show(webhooks: &Webhooks, hook: &Webhook, project: Option<u32>) -> Result<WebhookPolicy, ModelError> {
        let secrets = webhooks.webhook_secrets(hook)?;
        let masked = |secret: &Option<Hidden>| secret.as_ref().map(|_| SECRET_MASK.to_owned());
        let scope = webhooks.resources.project_of_item(Self::SPEC, hook.id).flatten().map(|project| project.scope);
        let (kind, payload_format) = Self::harbor_words(hook.format);
        let target = WebhookTargetObject {
            kind: kind.into(),
            address: hook.url.clone(),
            auth_header: masked(&secrets.auth_header),
            skip_cert_verify: hook.insecure,
            payload_format: payload_format.map(str::to_owned),
        };
        Ok(WebhookPolicy {
            id: hook.id.into(),
            name: hook.name.clone(),
            description: hook.description.clone(),
            project_id: project.map_or(0, i64::from),
            enabled: !hook.disabled,
            event_types: hook.event_types.iter().cloned().collect(),
            targets: vec![target],
            url: hook.url.clone(),
            format: word_of(&hook.format),
            insecure: hook.insecure,
            auth_header: masked(&secrets.auth_header),
            signing_secret: masked(&secrets.signing_secret),
            site: hook.site.clone(),
            delivery: webhooks.delivery_state(scope, hook)?,
            creation_time: api_types::time(hook.created),
            update_time: api_types::time(hook.updated),
        })
    }

    fn property<'a>(hook: &'a Webhook, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "description" => ItemProperty::Text(&hook.description),
            "enabled" => ItemProperty::Flag(!hook.disabled),
            "creation_time" => ItemProperty::Time(hook.created),
            "update_time" => ItemProperty::Time(hook.updated),
            _ => return None,
        })
    }

    async fn before_save(webhooks: &Webhooks, _: Option<&Webhook>, change: &mut WebhookChange) {
        change.node = webhooks.store.meta().author().to_string();
    }

    fn after_change(webhooks: &Webhooks, id: u32) {
        webhooks.retry_webhook(id);
    }

    async fn warning(webhooks: &Webhooks, project: Option<ScopeId>, id: u32) -> Option<String> {
        let hook = webhooks.model.read(|snapshot| Webhook::get(snapshot, project, id)).filter(|hook| !hook.disabled)?;
        let obstacle = webhooks.delivery_obstacle(&hook).await.map(|why| format!("no event will be delivered: {why}"));
        obstacle.or_else(|| webhooks.host_warning(&hook))
    }
}

impl WebhookKind {
    /// Harbor's `type` and `payload_format` for a format.
    #[must_use]
    pub const fn harbor_words(format: WebhookFormat) -> (&'static str, Option<&'static str>) {
        match format {
            WebhookFormat::Default => ("http", Some("Default")),
            WebhookFormat::CloudEvents => ("http", Some("CloudEvents")),
            WebhookFormat::Slack => ("slack", None),
        }
    }
}

impl Webhooks {
    /// This node's secrets for a webhook.
    pub(crate) fn webhook_secrets(&self, hook: &Webhook) -> Result<WebhookSecrets, ModelError> {
        Ok(read_secrets(secret_of::<WebhookKind>(&self.store, hook)?.as_deref()))
    }
}

fn read_secrets(stored: Option<&[u8]>) -> WebhookSecrets {
    stored.and_then(|bytes| serde_json::from_slice(bytes).ok()).unwrap_or_default()
}

/// Describes the recipient that can read the secrets.
fn destination(hook: &Webhook) -> String {
    format!("send to {}{}", hook.url, if hook.insecure { " unverified" } else { "" })
}

fn target_of(request: &WebhookPolicyReq) -> Result<Option<&WebhookTargetReq>, ModelError> {
    match request.targets.as_deref() {
        None => Ok(None),
        Some([target]) => Ok(Some(target)),
        Some(_) => Err(invalid("a webhook has exactly one target: create one webhook for each address")),
    }
}

fn apply_receiver(request: &WebhookPolicyReq, hook: &mut Webhook) -> Result<(), ModelError> {
    let Some(target) = target_of(request)? else {
        assign(&mut hook.url, &request.url.as_ref().map(|url| url.trim().to_owned()));
        assign(&mut hook.insecure, &request.insecure);
        let format = request.format.as_ref().map(|word| from_word("format", word, "default, cloudevents, slack"));
        assign(&mut hook.format, &format.transpose()?);
        return Ok(());
    };
    let before = hook.clone();
    let word = |text: &Option<String>| text.as_deref().unwrap_or_default().trim().to_ascii_lowercase();
    hook.url = target.address.as_deref().unwrap_or_default().trim().to_owned();
    hook.insecure = target.skip_cert_verify.unwrap_or(false);
    hook.format = match (word(&target.kind).as_str(), word(&target.payload_format).as_str()) {
        ("http", "" | "default") => WebhookFormat::Default,
        ("http", "cloudevents") => WebhookFormat::CloudEvents,
        ("slack", "" | "default") => WebhookFormat::Slack,
        ("http" | "slack", _) => {
            return Err(invalid("payload_format must be Default, or CloudEvents for the type http"));
        }
        (_, _) => return Err(invalid("a target's type must be http or slack")),
    };
    let [url, format] = [&request.url, &request.format].map(|text| text.as_deref().filter(|text| !text.is_empty()));
    check_overridden(["url", "targets"], url, [&before.url, &hook.url])?;
    check_overridden(["format", "targets"], format, [&word_of(&before.format), &word_of(&hook.format)])?;
    check_overridden(["insecure", "targets"], request.insecure, [before.insecure, hook.insecure])?;
    let [header, of_target] =
        [&request.auth_header, &target.auth_header].map(|it| it.as_ref().map_or("", Hidden::reveal));
    check_overridden(["auth_header", "targets"], Some(header).filter(|it| !it.is_empty()), [SECRET_MASK, of_target])
}

fn change_secrets(context: SecretContext<'_, WebhookKind>) -> Result<SecretChange, ModelError> {
    let (request, mut secrets) = (&context.change.request, read_secrets(context.stored));
    let header = match target_of(request)? {
        // A target without a header has none. Unless one is stored, the request is not about secrets, and can be forwarded.
        Some(target) => match target.auth_header.as_ref().map(Hidden::reveal) {
            None | Some("") => secrets.auth_header.as_ref().map(|_| ""),
            header => header,
        },
        None => request.auth_header.as_ref().map(Hidden::reveal),
    };
    let signing = request.signing_secret.as_ref().map(Hidden::reveal);
    let has_moved = context.old.is_none_or(|old| destination(old) != destination(context.new));
    let mut is_changed = false;
    for (field, sent, kept) in
        [("auth_header", header, &mut secrets.auth_header), ("signing_secret", signing, &mut secrets.signing_secret)]
    {
        *kept = match sent {
            Some(SECRET_MASK) if has_moved => {
                return Err(invalid(format!("enter {field} itself: a stored secret is not sent to another address")));
            }
            None | Some(SECRET_MASK) => continue,
            Some("") => None,
            Some(secret) => {
                let (good, has) = (|c: char| c == ' ' || c.is_ascii_graphic(), "only printable ASCII characters");
                TextRules { good, has, ..TextRules::name(field, MAX_SECRET) }.check(secret)?;
                Some(secret.into())
            }
        };
        is_changed = true;
    }
    if secrets.signing_secret.as_ref().is_some_and(|it| signing_key(it.reveal()).is_none_or(|key| key.is_empty())) {
        return Err(invalid("signing_secret must be Base64 after whsec_"));
    }
    Ok(match serde_json::to_vec(&secrets) {
        _ if !is_changed => SecretChange::Keep,
        Ok(bytes) if secrets != WebhookSecrets::default() => SecretChange::Set(bytes),
        Ok(_) | Err(_) => SecretChange::Remove,
    })
}
