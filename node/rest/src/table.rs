//! The table of routes: each operation with its handler, its path and the permit it needs. The router, the OpenAPI
//! document, the permission table and the tests of rights are all made from it.

use std::sync::LazyLock;

use api_types::content::{Accessory, Artifact, LabelReq, Repository, RepositoryReq, Tag, TagReq};
use api_types::copies::{LastCopies, LastCopiesReq};
use api_types::deleted::{DeletedContent, DeletionPreview, RestoredContent};
use api_types::history::{ConflictResolution, HistoryEntry, OpenConflict, VersionReq};
use api_types::images::{ImageHolders, PrefetchReport, PullExplanation};
use api_types::inspect::TagTargetReq;
use api_types::membership::{
    ApproveBatch, ApproveBatchReq, ApproveReq, DenyReq, EnrolReq, InviteBatch, InviteBatchReq, InviteReq, JoinToken,
    LeaveReceipt, LeaveReq, PendingJoins, RemovalAnswer, RemoveSiteReq, RootActionReq, RootApplied, RootSignedReq,
    RootSigningRequest,
};
use api_types::mesh::{Grant, GrantReq, GroupMembers, Undeleted, Why};
use api_types::node::{AuditVerification, GcReport, NodeStatus, ScrubReport, SnapshotReport};
use api_types::project::{
    Project, ProjectDeletable, ProjectMember, ProjectMemberEntity, ProjectReq, ProjectSummary, RoleRequest,
};
use api_types::registry::{RegistryInfo, RegistryPing, RegistryPingResp, RegistryProviderInfos};
use api_types::settings::{Configurations, ConfigurationsResponse, InternalConfig};
use api_types::sites::{MeshOverview, MigrationStatus, NamedSite, SiteLabels, SitePing, SiteReachability};
use api_types::system::{
    AuditLog, AuditLogEventType, AuditLogExt, ExecHistory, GeneralInfo, OverallHealthStatus, ScheduleReq, SearchResult,
    Statistic, SystemInfo,
};
use api_types::users::{
    CliSecretReq, FleetViewerFlag, OwnedRobot, PasswordReq, PermissionPair, Permissions, Robot, RobotCreate,
    RobotCreated, RobotReq, RobotSec, RobotSecReq, RobotsLeft, UserCreationReq, UserDisabledFlag, UserGroup,
    UserGroupReq, UserGroupSearchItem, UserLoginAt, UserProfile, UserResp, UserSearchRespItem, UserSysAdminFlag,
};
use auth::policy::Resource as R;
use auth::policy::Verb::{Create, Delete, List, Pull, Push, Read, Stop, Update};
use protocol::record::governed::Entity;
use serde_json::Value;

use crate::audit::purge;
use crate::content::{artifacts, mirrored, repositories, search, tags};
use crate::projects::{members, metadata, project};
use crate::robots::why;
use crate::route::Need::{Administrator, Handler, LoggedIn, Nothing};
use crate::route::{
    FLEET, NO_PROJECT, Names, Param, Route, Words, delete, get, head, of, on_project as project, on_system as system,
    patch, post, put, routes,
};
use crate::rules::{Deletes, Effect, Queue, Quotes};
use crate::users::groups;
use crate::{audit, governed, inspect, jobs, live, mesh, node, overview, registries, robots, system, users};

const WITH: [Param; 7] = [
    Param::flag("with_tag"),
    Param::flag("with_label"),
    Param::flag("with_scan_overview"),
    Param::flag("with_sbom_overview"),
    Param::flag("with_immutable_status"),
    Param::flag("with_accessory"),
    Param::flag("with_inherited_accessory"),
];

/// Every route there is.
pub fn all() -> &'static [Route] {
    static ALL: LazyLock<Vec<Route>> = LazyLock::new(|| {
        [
            LISTED,
            crate::findings::ROUTES,
            crate::replication::ROUTES,
            crate::bundle::ROUTES,
            crate::scanners::ROUTES,
            crate::identity::ROUTES,
            crate::access_keys::ROUTES,
            crate::oidc::ROUTES,
            jobs::ROUTES,
            crate::dry_runs::ROUTES,
            crate::batch::ROUTES,
            crate::gc::ROUTES,
            crate::job_service::ROUTES,
            crate::preheat::ROUTES,
            crate::diagnostics::ROUTES,
            crate::icons::ROUTES,
            crate::searches::ROUTES,
            crate::scanning::ROUTES,
            live::ROUTES,
            crate::event_log::ROUTES,
            audit::fleet::ROUTES,
            crate::webhooks::ROUTES,
            overview::ROUTES,
            crate::replication_status::ROUTES,
            inspect::ROUTES,
            crate::security::ROUTES,
            crate::placement::ROUTES,
            crate::release::ROUTES,
            crate::fleet::ROUTES,
            crate::in_use::ROUTES,
            crate::retention::ROUTES,
            &governed::routes(),
        ]
        .concat()
    });
    &ALL
}

const LISTED: &[Route] = routes! { |req|
    "getPing" => system::get_ping(),
        get("/ping", "ping", Nothing, "Answers \"Pong\".")
            .text();
    "getHealth" => system::health(req.call),
        get("/health", "health", Nothing, "The health of this node's components.")
            .gives(of::<OverallHealthStatus>);
    "getSystemInfo" => system::info(req.call),
        get("/systeminfo", "systeminfo", Nothing, "General information about this node. Anonymous callers get fewer fields.")
            .gives(of::<GeneralInfo>);
    "getVolumes" => system::volumes(req).await,
        get("/systeminfo/volumes", "systeminfo", system(R::SystemVolumes, Read), "Size and free space of the disks.")
            .gives(of::<SystemInfo>);
    "getCert" => system::get_cert(req.call),
        get("/systeminfo/getcert", "systeminfo", Nothing, "The certificate of the mesh's own CA, if this node serves HTTPS with it.")
            .file();
    "search" => search::search(req).await,
        get("/search", "search", Handler, "Searches the projects and repositories that the caller may see.")
            .with(&[Param::needed("q", Names::Nothing)]).gives(of::<SearchResult>).list_queries();
    "getStatistic" => system::statistics(req).await,
        get("/statistics", "statistic", LoggedIn, "Counts of the projects and repositories that the caller may see.")
            .gives(of::<Statistic>).list_queries();
    "listProjects" => project::list(req).await,
        get("/projects", "project", Handler, "The projects that the caller may see.")
            .lists(of::<Project>).with(&[Param::text("name", Names::Nothing), Param::flag("public"), Param::text("owner", Names::Nothing), Param::flag("with_detail")]).batched();
    "headProject" => project::head(req),
        head("/projects", "project", LoggedIn, "Whether a project with this name exists.")
            .with(&[Param::needed("project_name", Names::Project)]);
    "createProject" => project::create(req).await,
        post(Effect::Change, "/projects", "project", Handler, "Creates a project.")
            .takes(of::<ProjectReq>, &["project_name"]).creates().of_named().dry_run();
    "getProject" => project::get(req).await,
        get("/projects/{project_name_or_id}", "project", project(R::Project, Read), "A project.")
            .gives(of::<Project>).list_queries().dry_run();
    "updateProject" => project::update(req).await,
        put(Effect::Change, "/projects/{project_name_or_id}", "project", project(R::Project, Update), "Changes a project.")
            .takes(of::<ProjectReq>, NO_PROJECT).dry_run();
    "deleteProject" => project::delete(req).await,
        delete(Effect::Change, "/projects/{project_name_or_id}", "project", project(R::Project, Delete), "Deletes a project that has no repositories.").dry_run();
    "getProjectDeletable" => project::deletable(req),
        get("/projects/{project_name_or_id}/_deletable", "project", project(R::Project, Delete), "Whether a project can be deleted, and why not.")
            .gives(of::<ProjectDeletable>).predicts();
    "getProjectSummary" => project::summary(req).await,
        get("/projects/{project_name_or_id}/summary", "project", project(R::Project, Read), "Counts and quota of a project.")
            .gives(of::<ProjectSummary>).list_queries();
    "listArtifactsOfProject" => artifacts::list_of_project(req).await,
        get("/projects/{project_name_or_id}/artifacts", "project", Handler, "Artifacts of all the project's repositories that the caller may see.")
            .lists(of::<Artifact>).with(&WITH).with_flag("latest_in_repository").quoting(Quotes::Project);
    "getLogs" => audit::get_logs(req).await,
        get("/projects/{project_name}/logs", "project", project(R::Log, List), "The audit log of a project, in the format of older clients.")
            .lists(of::<AuditLog>);
    "getLogExts" => audit::get_log_exts(req).await,
        get("/projects/{project_name}/auditlog-exts", "project", project(R::Log, List), "The audit log of a project.")
            .lists(of::<AuditLogExt>);
    "listProjectMetadatas" => metadata::list(req),
        get("/projects/{project_name_or_id}/metadatas/", "projectMetadata", project(R::Metadata, List), "All settings of a project.")
            .gives(of::<Words>);
    "addProjectMetadatas" => metadata::add(req).await,
        post(Effect::Change, "/projects/{project_name_or_id}/metadatas/", "projectMetadata", project(R::Metadata, Create), "Adds settings to a project.")
            .takes(of::<Words>, NO_PROJECT);
    "getProjectMetadata" => metadata::get(req),
        get("/projects/{project_name_or_id}/metadatas/{meta_name}", "projectMetadata", project(R::Metadata, Read), "One setting of a project.")
            .gives(of::<Words>);
    "updateProjectMetadata" => metadata::update(req).await,
        put(Effect::Change, "/projects/{project_name_or_id}/metadatas/{meta_name}", "projectMetadata", project(R::Metadata, Update), "Changes one setting of a project.")
            .takes(of::<Words>, NO_PROJECT);
    "deleteProjectMetadata" => metadata::delete(req).await,
        delete(Effect::Change, "/projects/{project_name_or_id}/metadatas/{meta_name}", "projectMetadata", project(R::Metadata, Delete), "Removes one setting of a project.").dry_run();
    "listProjectMembers" => members::list(req),
        get("/projects/{project_name_or_id}/members", "member", project(R::Member, List), "Members of a project.")
            .pages(of::<ProjectMemberEntity>).with(&[Param::text("entityname", Names::Nothing)]).dry_run();
    "createProjectMember" => members::create(req).await,
        post(Effect::Change, "/projects/{project_name_or_id}/members", "member", project(R::Member, Create), "Adds a member to a project.")
            .takes(of::<ProjectMember>, NO_PROJECT).creates().dry_run();
    "getProjectMember" => members::get(req),
        get("/projects/{project_name_or_id}/members/{mid}", "member", project(R::Member, Read), "A member of a project.")
            .gives(of::<ProjectMemberEntity>);
    "updateProjectMember" => members::update(req).await,
        put(Effect::Change, "/projects/{project_name_or_id}/members/{mid}", "member", project(R::Member, Update), "Changes the role of a member.")
            .takes(of::<RoleRequest>, NO_PROJECT).dry_run();
    "deleteProjectMember" => members::delete(req).await,
        delete(Effect::Change, "/projects/{project_name_or_id}/members/{mid}", "member", project(R::Member, Delete), "Removes a member from a project.").gives(of::<RobotsLeft>).dry_run();
    "listAllRepositories" => repositories::list_all(req).await,
        get("/repositories", "repository", Handler, "The repositories that the caller may see.")
            .lists(of::<Repository>);
    "listRepositories" => repositories::list(req).await,
        get("/projects/{project_name}/repositories", "repository", Handler, "The project's repositories that the caller may see.")
            .lists(of::<Repository>);
    "getRepository" => repositories::get(req),
        get("/projects/{project_name}/repositories/{repository_name}", "repository", project(R::Repository, Read), "A repository.")
            .gives(of::<Repository>).list_queries().quoting(Quotes::Nothing);
    "updateRepository" => repositories::update(req).await,
        put(Effect::Change, "/projects/{project_name}/repositories/{repository_name}", "repository", project(R::Repository, Update), "Changes the description of a repository.")
            .takes(of::<RepositoryReq>, NO_PROJECT);
    "deleteRepository" => repositories::delete(req).await,
        delete(Effect::Change, "/projects/{project_name}/repositories/{repository_name}", "repository", project(R::Repository, Delete), "Deletes a repository and its artifacts.").deleting(Deletes::Repository);
    "listArtifacts" => artifacts::list(req).await,
        get("/projects/{project_name}/repositories/{repository_name}/artifacts", "artifact", project(R::Artifact, List), "Artifacts of a repository.")
            .lists(of::<Artifact>).with(&WITH);
    "CopyArtifact" => artifacts::copy(req).await,
        post(Effect::Change, "/projects/{project_name}/repositories/{repository_name}/artifacts", "artifact", project(R::Artifact, Create), "Copies an artifact from another repository, which the caller must be allowed to pull.")
            .with(&[Param::needed("from", Names::Image)]).creates();
    "getArtifact" => artifacts::get(req).await,
        get("/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}", "artifact", project(R::Artifact, Read), "An artifact by tag or digest.")
            .gives(of::<Artifact>).with(&WITH).with_flag("with_signature").list_queries();
    "deleteArtifact" => artifacts::delete(req).await,
        delete(Effect::Change, "/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}", "artifact", project(R::Artifact, Delete), "Deletes an artifact with its tags.").deleting(Deletes::Reference("reference"));
    "createTag" => tags::create(req).await,
        post(Effect::Change, "/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/tags", "artifact", project(R::Tag, Create), "Creates a tag for an artifact.")
            .takes(of::<TagReq>, NO_PROJECT).creates();
    "listTags" => tags::list(req).await,
        get("/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/tags", "artifact", project(R::Tag, List), "Tags of an artifact.")
            .lists(of::<Tag>).with(&[Param::flag("with_immutable_status")]).quoting(Quotes::Nothing);
    "deleteTag" => tags::delete(req).await,
        delete(Effect::Change, "/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/tags/{tag_name}", "artifact", project(R::Tag, Delete), "Deletes a tag; the artifact stays.").deleting(Deletes::Reference("tag_name"));
    "listAccessories" => artifacts::accessories(req).await,
        get("/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/accessories", "artifact", project(R::Accessory, List), "Signatures, SBOMs and other artifacts that refer to an artifact.")
            .lists(of::<Accessory>);
    "getAddition" => artifacts::addition(req).await,
        get("/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/additions/{addition}", "artifact", project(R::ArtifactAddition, Read), "The build history, the vulnerabilities or the SBOM of an image; the readme, licence or files of another artifact; the values or dependencies of a chart.")
            .text().list_queries();
    "addLabel" => artifacts::add_label(req).await,
        post(Effect::Change, "/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/labels", "artifact", project(R::ArtifactLabel, Create), "Puts a label on an artifact.")
            .takes(of::<LabelReq>, NO_PROJECT);
    "removeLabel" => artifacts::remove_label(req).await,
        delete(Effect::Change, "/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/labels/{label_id}", "artifact", project(R::ArtifactLabel, Delete), "Takes a label off an artifact.");
    "listUsers" => users::list(req),
        get("/users", "user", system(R::User, List), "Accounts.")
            .lists(of::<UserResp>).with(&[Param::text("username", Names::Nothing), Param::text("email", Names::Nothing)]).dry_run().predicts();
    "createUser" => users::create(req).await,
        post(Effect::Change, "/users", "user", Handler, "Creates an account. Needs an administrator unless self-registration is on.")
            .takes(of::<UserCreationReq>, NO_PROJECT).creates().of_all_sites().dry_run().queued(Queue::Registrations);
    "getCurrentUserInfo" => users::current(req),
        get("/users/current", "user", LoggedIn, "The caller's account.")
            .gives(of::<UserResp>).dry_run();
    "searchUsers" => users::search(req),
        get("/users/search", "user", LoggedIn, "Finds accounts by part of their name.")
            .pages(of::<UserSearchRespItem>).with(&[Param::needed("username", Names::Nothing)]);
    "getCurrentUserPermissions" => users::permissions(req),
        get("/users/current/permissions", "user", LoggedIn, "The caller's permissions.")
            .with(&[Param::text("scope", Names::Nothing), Param::flag("relative")]).gives(of::<Vec<PermissionPair>>);
    "getUser" => users::get_user(req),
        get("/users/{user_id}", "user", Handler, "An account: the caller's own, or any for an administrator.")
            .gives(of::<UserResp>).dry_run();
    "updateUserProfile" => users::describe(req).await,
        put(Effect::Change, "/users/{user_id}", "user", Handler, "Changes the name, email address and comment of an account.")
            .takes(of::<UserProfile>, NO_PROJECT).of_all_sites().dry_run();
    "deleteUser" => users::delete_user(req).await,
        delete(Effect::Change, "/users/{user_id}", "user", Handler, "Deletes an account.").gives(of::<RobotsLeft>).of_all_sites().dry_run();
    "setUserSysAdmin" => users::promote(req).await,
        put(Effect::Change, "/users/{user_id}/sysadmin", "user", Administrator, "Gives or removes administrator rights.")
            .takes(of::<UserSysAdminFlag>, NO_PROJECT).of_all_sites().dry_run();
    "updateUserPassword" => users::password(req).await,
        put(Effect::Change, "/users/{user_id}/password", "user", Handler, "Changes a password.")
            .takes(of::<PasswordReq>, NO_PROJECT).of_all_sites();
    "setCliSecret" => crate::access_keys::set_cli_secret(req).await,
        put(Effect::Change, "/users/{user_id}/cli_secret", "user", Handler, "Changes the secret for clients that cannot open a browser.")
            .takes(of::<CliSecretReq>, NO_PROJECT).of_all_sites();
    "listUserGroups" => groups::list(req),
        get("/usergroups", "usergroup", system(R::UserGroup, List), "Groups.")
            .pages(of::<UserGroup>).with(&[Param::text("ldap_group_dn", Names::Nothing), Param::text("group_name", Names::Nothing)]).dry_run();
    "createUserGroup" => groups::create(req).await,
        post(Effect::Change, "/usergroups", "usergroup", system(R::UserGroup, Create), "Creates a group.")
            .takes(of::<UserGroupReq>, NO_PROJECT).creates().of_all_sites().dry_run();
    "searchUserGroups" => groups::search(req),
        get("/usergroups/search", "usergroup", LoggedIn, "Finds groups by part of their name.")
            .pages(of::<UserGroupSearchItem>).with(&[Param::needed("groupname", Names::Nothing)]);
    "getUserGroup" => groups::get_user_group(req),
        get("/usergroups/{group_id}", "usergroup", system(R::UserGroup, Read), "A group.")
            .gives(of::<UserGroup>);
    "updateUserGroup" => groups::update_user_group(req).await,
        put(Effect::Change, "/usergroups/{group_id}", "usergroup", system(R::UserGroup, Update), "Renames a group.")
            .takes(of::<UserGroupReq>, NO_PROJECT).of_all_sites();
    "deleteUserGroup" => groups::delete_user_group(req).await,
        delete(Effect::Change, "/usergroups/{group_id}", "usergroup", system(R::UserGroup, Delete), "Deletes a group.").of_all_sites().dry_run();
    "ListRobot" => robots::list(req),
        get("/robots", "robot", Handler, "Robots of the system, or of the project the query names.")
            .lists(of::<Robot>).dry_run();
    "CreateRobot" => robots::create(req).await,
        post(Effect::Change, "/robots", "robot", Handler, "Creates a robot; its secret is shown this once.")
            .takes(of::<RobotCreate>, &["permissions/*/namespace"]).gives(of::<RobotCreated>).creates().of_named().dry_run();
    "GetRobotByID" => robots::get_robot(req),
        get("/robots/{robot_id}", "robot", Handler, "A robot.")
            .gives(of::<Robot>);
    "UpdateRobot" => robots::update(req).await,
        put(Effect::Change, "/robots/{robot_id}", "robot", Handler, "Changes a robot.")
            .takes(of::<RobotReq>, &["permissions/*/namespace"]).of_named().dry_run();
    "RefreshSec" => robots::refresh(req).await,
        patch(Effect::Change, "/robots/{robot_id}", "robot", Handler, "Gives a robot a new secret.")
            .takes(of::<RobotSecReq>, NO_PROJECT).gives(of::<RobotSec>).of_named();
    "DeleteRobot" => robots::delete_robot(req).await,
        delete(Effect::Change, "/robots/{robot_id}", "robot", Handler, "Deletes a robot.").gives(of::<RobotsLeft>).of_named().dry_run();
    "getPermissions" => robots::vocabulary(req),
        get("/permissions", "permissions", Handler, "The permissions that robots can have. For callers who may create robots.")
            .gives(of::<Permissions>).list_queries();
    "pingRegistry" => registries::ping(req).await,
        post(Effect::Query, "/registries/ping", "registry", system(R::Registry, Read), "Tests the connection to an upstream registry, saved or described in the body.")
            .takes(of::<RegistryPing>, NO_PROJECT).gives(of::<RegistryPingResp>);
    "getRegistryInfo" => registries::info(req),
        get("/registries/{id}/info", "registry", system(R::Registry, Read), "The capabilities of an upstream registry.")
            .gives(of::<RegistryInfo>);
    "listRegistryProviderTypes" => registries::list_registry_provider_types(),
        get("/replication/adapters", "registry", system(R::ReplicationAdapter, List), "The supported types of upstream registries.")
            .gives(of::<Vec<String>>);
    "listRegistryProviderInfos" => registries::list_registry_provider_infos(),
        get("/replication/adapterinfos", "registry", system(R::ReplicationAdapter, List), "The public addresses of each type of upstream registry.")
            .gives(of::<RegistryProviderInfos>);
    "listAuditLogs" => audit::list_audit_logs(req).await,
        get("/audit-logs", "auditlog", Handler, "The audit log of the projects that the caller administers, in the format of older clients.")
            .lists(of::<AuditLog>);
    "listAuditLogExts" => audit::list_audit_log_exts(req).await,
        get("/auditlog-exts", "auditlog", Handler, "The audit log: all of it for an administrator, else the projects that the caller administers.")
            .lists(of::<AuditLogExt>);
    "listAuditLogEventTypes" => audit::list_audit_log_event_types(),
        get("/auditlog-exts/events", "auditlog", system(R::AuditLog, List), "The event types of the audit log.")
            .gives(of::<Vec<AuditLogEventType>>);
    "getPurgeHistory" => purge::get_purge_history(req),
        get("/system/purgeaudit", "purge", system(R::PurgeAudit, List), "Past and running purges of the audit log.")
            .lists(of::<ExecHistory>);
    "getPurgeSchedule" => purge::get_purge_schedule(req),
        get("/system/purgeaudit/schedule", "purge", system(R::PurgeAudit, Read), "The schedule for purging the audit log.")
            .gives(of::<ExecHistory>);
    "createPurgeSchedule" => purge::create_purge_schedule(req).await,
        post(Effect::Change, "/system/purgeaudit/schedule", "purge", system(R::PurgeAudit, Create), "Schedules purges of the audit log, or starts one now.")
            .takes(of::<ScheduleReq>, NO_PROJECT).creates();
    "updatePurgeSchedule" => purge::update_purge_schedule(req).await,
        put(Effect::Change, "/system/purgeaudit/schedule", "purge", system(R::PurgeAudit, Update), "Changes the schedule for purging the audit log.")
            .takes(of::<ScheduleReq>, NO_PROJECT);
    "getPurgeJob" => purge::get_purge_job(req),
        get("/system/purgeaudit/{purge_id}", "purge", system(R::PurgeAudit, Read), "One purge of the audit log.")
            .gives(of::<ExecHistory>);
    "stopPurge" => purge::stop_purge(req).await,
        put(Effect::Stop, "/system/purgeaudit/{purge_id}", "purge", system(R::PurgeAudit, Stop), "Stops a purge of the audit log.").audited();
    "getPurgeJobLog" => purge::get_purge_job_log(req),
        get("/system/purgeaudit/{purge_id}/log", "purge", system(R::PurgeAudit, Read), "The log of one purge.")
            .text();
    "getInternalconfig" => system::get_internalconfig(),
        get("/internalconfig", "configure", Handler, "Reserved for Harbor's own services. Always refused.")
            .gives(of::<InternalConfig>);
    "getConfigurations" => system::configurations(req),
        get("/configurations", "configure", system(R::Configuration, Read), "The settings of the mesh.")
            .gives(of::<ConfigurationsResponse>).dry_run();
    "updateConfigurations" => system::configure(req).await,
        put(Effect::Change, "/configurations", "configure", system(R::Configuration, Update), "Changes settings of the mesh.")
            .takes(of::<Configurations>, NO_PROJECT).despite_read_only().dry_run();
    "getNodeStatus" => node::get_node_status(req).await,
        get("/mesh/node/status", "mesh", FLEET, "Counts and condition of this node.")
            .gives(of::<NodeStatus>).shows_state();
    "collectGarbage" => node::collect_garbage(req).await,
        post(Effect::Maintenance, "/mesh/node/gc", "mesh", Administrator, "Deletes blobs that no manifest refers to.")
            .with(&[Param::flag("dry_run"), Param::flag("now"), Param::flag("untagged"), Param::text("older_than", Names::Nothing), Param::text("project", Names::Project)])
            .gives(of::<GcReport>).audited().predicts();
    "scrubNode" => node::scrub_node(req).await,
        post(Effect::Maintenance, "/mesh/node/scrub", "mesh", Administrator, "Reads every blob and compares it with its digest.")
            .gives(of::<ScrubReport>).audited();
    "snapshotNode" => node::snapshot_node(req).await,
        post(Effect::Maintenance, "/mesh/node/snapshot", "mesh", Administrator, "Writes a snapshot of this node's metadata.")
            .gives(of::<SnapshotReport>).audited();
    "getTagHistory" => node::get_tag_history(req),
        get("/mesh/node/history", "mesh", Administrator, "The earlier digests of a tag.")
            .with(&[Param::needed("repository", Names::Image), Param::needed("tag", Names::Nothing), Param::number("limit", Names::Nothing)]).gives(of::<Vec<HistoryEntry>>).list_queries();
    "listConflicts" => node::list_conflicts(req),
        get("/mesh/node/conflicts", "mesh", Administrator, "Tags and records that sites disagree about.")
            .gives(of::<Vec<OpenConflict>>).list_queries();
    "decideConflict" => node::decide_conflict(req).await,
        post(Effect::Change, "/mesh/node/conflicts", "mesh", Administrator, "Resolves one conflict.")
            .takes(of::<VersionReq>, &["repository"]).gives(of::<ConflictResolution>);
    "undelete" => node::undelete(req).await,
        post(Effect::Change, "/mesh/node/undelete", "mesh", Administrator, "Undoes the last delete of an image, a tag or a repository.")
            .takes(of::<VersionReq>, &["repository"]).with(&[Param::text("deleted_project", Names::Nothing)]).gives(of::<RestoredContent>);
    "listDeleted" => node::list_deleted(req).await,
        get("/mesh/node/deleted", "mesh", Administrator, "Deleted projects, and the images and tags in this site's recycle bin.")
            .with(&[Param::text("project", Names::Project), Param::number("limit", Names::Nothing)]).gives(of::<DeletedContent>).list_queries();
    "releaseDeleted" => node::release_deleted(req).await,
        post(Effect::Maintenance, "/mesh/node/deleted/release", "mesh", Administrator, "Empties this site's recycle bin.")
            .with(&[Param::text("project", Names::Project)]).gives(of::<GcReport>);
    "verifyAudit" => node::verify_audit(req).await,
        post(Effect::Query, "/mesh/node/audit/verify", "mesh", Administrator, "Verifies the hash chain of the audit log.")
            .gives(of::<AuditVerification>);
    "getMesh" => mesh::get_mesh(req).await,
        get("/mesh/sites", "mesh", FLEET, "The sites of the mesh, as this one sees them.")
            .gives(of::<MeshOverview>).shows_state();
    "inviteSite" => mesh::invite_site(req).await,
        post(Effect::Membership, "/mesh/invitations", "mesh", Administrator, "Invites a site; the answer is the token for its machine, shown once.")
            .takes(of::<InviteReq>, NO_PROJECT).gives(of::<JoinToken>);
    "inviteSites" => mesh::invite_sites(req).await,
        post(Effect::Membership, "/mesh/invitations/batch", "mesh", Administrator, "Invites several sites, all or none. The answer has a token for each.")
            .takes(of::<InviteBatchReq>, NO_PROJECT).gives(of::<InviteBatch>);
    "listPending" => mesh::list_pending(req),
        get("/mesh/pending", "mesh", Administrator, "Machines that wait for approval, open invitations, and enrolment keys.")
            .gives(of::<PendingJoins>);
    "enrolSites" => mesh::enrol_sites(req).await,
        post(Effect::Membership, "/mesh/enrolments", "mesh", Administrator, "Creates an enrolment key, with which any number of machines can ask to join.")
            .takes(of::<EnrolReq>, NO_PROJECT).gives(of::<JoinToken>);
    "approveSite" => mesh::approve_site(req).await,
        post(Effect::Membership, "/mesh/approvals", "mesh", Administrator, "Approves a waiting machine, named by its fingerprint.")
            .takes(of::<ApproveReq>, NO_PROJECT).gives(of::<NamedSite>);
    "approveSites" => mesh::approve_sites(req).await,
        post(Effect::Membership, "/mesh/approvals/batch", "mesh", Administrator, "Approves machines in advance, by their machine names. Each approval admits one machine.")
            .takes(of::<ApproveBatchReq>, NO_PROJECT).gives(of::<ApproveBatch>);
    "denySite" => mesh::deny_site(req).await,
        post(Effect::Membership, "/mesh/denials", "mesh", Administrator, "Rejects a waiting machine, or withdraws an invitation or an enrolment key.")
            .takes(of::<DenyReq>, NO_PROJECT);
    "endSite" => mesh::end_site(req).await,
        post(Effect::Membership, "/mesh/endings", "mesh", Administrator, "Retires or revokes a site. The answer lists the sites it invited and the secrets it may know.")
            .takes(of::<RemoveSiteReq>, NO_PROJECT).gives(of::<RemovalAnswer>).despite_read_only();
    "findLastCopies" => mesh::find_last_copies(req).await,
        post(Effect::Query, "/mesh/last-copies", "mesh", FLEET, "The images that the mesh would lose with a site. Changes nothing; the job hand-over copies them to other sites.")
            .takes(of::<LastCopiesReq>, NO_PROJECT).gives(of::<LastCopies>).predicts();
    "labelSite" => mesh::label_site(req).await,
        post(Effect::Membership, "/mesh/labels", "mesh", Administrator, "Changes the labels of a site; an empty value removes one. The answer lists all its labels.")
            .takes(of::<SiteLabels>, NO_PROJECT).gives(of::<SiteLabels>).dry_run();
    "suspendSite" => mesh::suspend_site(req).await,
        post(Effect::Membership, "/mesh/suspensions", "mesh", Administrator, "Suspends another authority until the root key reinstates it.")
            .takes(of::<NamedSite>, NO_PROJECT).despite_read_only();
    "leaveMesh" => mesh::leave_mesh(req).await,
        post(Effect::Membership, "/mesh/departure", "mesh", Administrator, "Takes this site out of the mesh, once an authority holds all its records.")
            .takes(of::<LeaveReq>, NO_PROJECT).gives(of::<LeaveReceipt>);
    "showMigration" => mesh::show_migration(req),
        get("/mesh/migration", "mesh", Administrator, "The data from before this node joined that is not in the mesh yet, and why.")
            .gives(of::<MigrationStatus>);
    "endMigration" => mesh::end_migration(req).await,
        delete(Effect::Change, "/mesh/migration", "mesh", Administrator, "Discards the remaining data from before this node joined.");
    "pingSite" => mesh::ping_site(req).await,
        get("/mesh/ping", "mesh", Administrator, "The round-trip time and the path to a site.")
            .with(&[Param::needed("site", Names::Nothing)]).gives(of::<SitePing>).shows_state();
    "testReachability" => mesh::test_reachability(req).await,
        get("/mesh/reachability", "mesh", Administrator, "Has neighbours dial this site back, and shows its port mapping.")
            .gives(of::<SiteReachability>);
    "askRoot" => mesh::ask_root(req).await,
        post(Effect::Membership, "/mesh/root/requests", "mesh", Administrator, "Creates a request to be signed on the machine that has the root key.")
            .takes(of::<RootActionReq>, NO_PROJECT).gives(of::<RootSigningRequest>);
    "hearRoot" => mesh::receive_root(req).await,
        post(Effect::Change, "/mesh/root/words", "mesh", Administrator, "Applies a request that the root key has signed.")
            .takes(of::<RootSignedReq>, NO_PROJECT).gives(of::<RootApplied>);
    "listGrants" => members::list_grants(req),
        get("/mesh/projects/{project_name_or_id}/grants", "mesh", project(R::Member, List), "Rights over single repositories of a project.")
            .lists(of::<Grant>).dry_run();
    "createGrant" => members::create_grant(req).await,
        post(Effect::Change, "/mesh/projects/{project_name_or_id}/grants", "mesh", project(R::Member, Create), "Gives a right over single repositories of a project.")
            .takes(of::<GrantReq>, NO_PROJECT).creates().dry_run();
    "deleteGrant" => members::delete_grant(req).await,
        delete(Effect::Change, "/mesh/projects/{project_name_or_id}/grants/{grant_id}", "mesh", project(R::Member, Delete), "Removes a right over single repositories.").dry_run();
    "previewDeletion" => artifacts::preview_delete(req),
        get("/mesh/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/deletion", "mesh", project(R::Artifact, Delete), "All that a delete of the artifact would take.")
            .gives(of::<DeletionPreview>).quoting(Quotes::Nothing);
    "getHolders" => artifacts::holders(req).await,
        get("/mesh/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/sites", "mesh", Handler, "Asks each site whether it holds the whole artifact. For accounts that may read it.")
            .gives(of::<ImageHolders>).quoting(Quotes::Nothing).shows_state();
    "setTag" => tags::set(req).await,
        put(Effect::Change, "/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}", "artifact", project(R::Repository, Push), "Points a tag at a manifest of the repository in one step, as a push would. The tag may exist.")
            .takes(of::<TagTargetReq>, NO_PROJECT);
    "restoreTag" => tags::restore(req).await,
        post(Effect::Change, "/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}/restore", "artifact", project(R::Tag, Create), "Undoes the delete of a tag whose image is there. The tag keeps its age.");
    "prefetch" => mirrored::prefetch(req).await,
        post(Effect::Change, "/mesh/projects/{project_name_or_id}/prefetch", "mesh", project(R::Artifact, Create), "Fetches an image of another registry or site before anybody needs it.")
            .with(&[Param::needed("image", Names::Image)]).gives(of::<PrefetchReport>).audited().queued(Queue::Own);
    "whyPull" => mirrored::why(req).await,
        get("/mesh/projects/{project_name_or_id}/why-pull", "mesh", project(R::Repository, Pull), "Explains how a pull of a tag would be answered.")
            .with(&[Param::needed("image", Names::Image)]).gives(of::<PullExplanation>).quoting(Quotes::NamedImage).predicts();
    "deleteFullProject" => project::delete_full(req).await,
        delete(Effect::Change, "/mesh/projects/{project_name}", "mesh", Administrator, "Deletes a project with all its content. It can be restored.");
    "mergeProject" => project::merge(req, true).await,
        post(Effect::Change, "/mesh/projects/{project_name}/merge", "mesh", Administrator, "Merges in the images of projects with the same name that were created at other sites.").of_same_name();
    "separateProject" => project::merge(req, false).await,
        delete(Effect::Change, "/mesh/projects/{project_name}/merge", "mesh", Administrator, "Stops merging. Images that were merged already stay.").of_same_name();
    "undeleteProject" => project::undelete(req).await,
        post(Effect::Change, "/mesh/projects/{project_name}/undelete", "mesh", Administrator, "Restores the last deleted project of this name, with the content that is still stored.")
            .with(&[Param::text("id", Names::Nothing)]).gives(of::<Undeleted>).of_same_name();
    "discardProject" => project::discard(req).await,
        post(Effect::Change, "/mesh/projects/{project_name}/discard", "mesh", Administrator, "Confirms the deletion of a project that has unseen pushes.")
            .with(&[Param::needed("id", Names::Nothing)]).of_same_name();
    "listAllRobots" => robots::list_all(req),
        get("/mesh/robots", "mesh", Administrator, "The robots of the system and of all projects. `q` also takes `project` and `level`; `sort=expires` puts those without an expiry last.")
            .lists(of::<OwnedRobot>);
    "getGroupMembers" => groups::get_group_members(req),
        get("/mesh/usergroups/{group_id}/members", "mesh", system(R::UserGroup, Read), "The local accounts in a group.")
            .gives(of::<GroupMembers>).batched();
    "setGroupMembers" => groups::set_group_members(req).await,
        put(Effect::Change, "/mesh/usergroups/{group_id}/members", "mesh", system(R::UserGroup, Update), "Sets the local accounts in a group.")
            .takes(of::<GroupMembers>, NO_PROJECT).of_all_sites().dry_run();
    "setUserDisabled" => users::disable(req).await,
        put(Effect::Change, "/mesh/users/{user_id}/disabled", "mesh", Handler, "Disables or enables an account.")
            .takes(of::<UserDisabledFlag>, NO_PROJECT).of_all_sites().dry_run();
    "setUserLoginAt" => users::place(req).await,
        put(Effect::Change, "/mesh/users/{user_id}/login_at", "mesh", Administrator, "Sets the sites where a person can log in, besides the authorities. Empty: the sites of the person's projects.")
            .takes(of::<UserLoginAt>, NO_PROJECT).of_all_sites().dry_run();
    "setUserFleetViewer" => users::set_fleet_viewer(req, "user_id", Entity::User).await,
        put(Effect::Change, "/mesh/users/{user_id}/fleet_viewer", "mesh", Administrator, "Lets a user read the state of the fleet, or ends that.")
            .takes(of::<FleetViewerFlag>, NO_PROJECT).of_all_sites().dry_run();
    "setGroupFleetViewer" => users::set_fleet_viewer(req, "group_id", Entity::Group).await,
        put(Effect::Change, "/mesh/usergroups/{group_id}/fleet_viewer", "mesh", Administrator, "Lets the members of a group read the state of the fleet, or ends that.")
            .takes(of::<FleetViewerFlag>, NO_PROJECT).of_all_sites().dry_run();
    "why" => why::answer(req).await,
        get("/mesh/why", "mesh", Handler, "Explains why an account may or may not do something with an image, by rehearsing its request. Only its administrators can ask about other accounts.")
            .with(&[Param::text("principal", Names::Account), Param::needed("action", Names::Nothing), Param::needed("image", Names::Image)]).gives(of::<Why>).list_queries().predicts();
    "getOpenapi" => system::get_openapi(),
        get("/mesh/openapi.json", "mesh", Nothing, "This document.")
            .gives(of::<Value>).list_queries();
};
