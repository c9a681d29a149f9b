//! The services of a node in one role, from their construction to their stop.

use base::os::outbound::Destination;

use super::*;

/// The services of a node, opened and not yet listening.
pub(super) struct Node {
    pub(super) storage: Arc<NodeStorage>,
    pub(super) app: Arc<AppState>,
    pub(super) handles: Handles,
    pub(super) services: Services,
    /// The workers and peer protocols that have not been started.
    pub(super) registrations: Mutex<Registrations>,
    /// Peers are served for as long as this is held.
    pub(super) protocols: OnceLock<Arc<PeerProtocols>>,
    /// The tasks that requests start.
    pub(super) requests: TaskScope,
    /// Periodic tasks.
    pub(super) workers: TaskScope,
    password: AdminPassword,
    first_start: bool,
}

impl Node {
    /// Opens a lone node.
    pub(super) async fn open(
        config: &Config,
        env: &Environment,
        made: &mut Option<String>,
    ) -> Result<Self, ServeError> {
        let (fs, data) = (&*env.fs, &config.storage.data);
        let first_start = fs.file_len(&data.join(METADATA)).ok().flatten().is_none() || pre_join::was_unused(fs, data);
        let storage = NodeStorage::open(config, env, None).await?;
        let node = Self::build(&storage, Role::Leader, first_start, made).await?;
        pre_join::remove_mark(fs, data).map_err(|error| ServeError::Data(data.display().to_string(), error))?;
        Ok(node)
    }

    /// Builds the services for a role. A generated password is put into `made` at once, so it survives any later failure.
    pub(super) async fn build(
        storage: &Arc<NodeStorage>,
        role: Role,
        first_start: bool,
        made: &mut Option<String>,
    ) -> Result<Self, ServeError> {
        let NodeStorage { config, env, secret, engines, cluster, .. } = &**storage;
        let (store, data, leads) = (Arc::clone(&storage.store), &config.storage.data, role == Role::Leader);
        let requests = if cluster.is_some() { TaskScope::new() } else { storage.scope.clone() };
        let programs = upgrade::Programs::at(Arc::clone(&env.fs), data);
        upgrade::limit_level(&programs, store.meta());
        if leads {
            storage.recover_replaced_log().await?;
        }
        let model = Model::open(Arc::clone(&store), requests.clone())?;
        let is_founder = store.meta().membership().is_founder();
        // The project may be among the records that return.
        if is_founder && leads && !store.is_recovering() {
            model.make_library(&*env.entropy).await?;
        }
        let (mut authenticator, password) = open_auth(storage, role, &model, &requests).await?;
        if let Some(password) = password {
            *made = Some(password.reveal().to_owned());
        }
        authenticator.sign_tokens_with(secret.clone());
        if cluster.is_some() {
            authenticator.share_sessions(secret).await?;
        }
        let records = SiteRecords::open(Arc::clone(&store), Arc::clone(&model), Arc::clone(&env.clock))?;
        let site = Site::new(OpenSite {
            certificates: open_certificates(storage, role)?,
            store: Arc::clone(&store),
            records,
            identity_files: identity_files(config, env),
            time: Arc::clone(&storage.time),
            entropy: Arc::clone(&env.entropy),
            advertised: mesh_runtime::advertised(config),
        });
        site.open_catch_up(first_start && !is_founder).await?;
        if leads {
            site.open_uplink(StateFile::at(Arc::clone(&env.fs), data, UPLINK), &requests).await;
        }
        let fetch = Transfers::new(OpenTransfers {
            store: Arc::clone(&store),
            model: Arc::clone(&model),
            site: Arc::clone(&site),
            scope: requests.clone(),
            clock: Arc::clone(&env.clock),
        });
        let cache = open_cache(config, env, (&store, &model, &fetch), &requests).await?;
        if let Err(error) = cache.restore_audiences(&storage.audit).await {
            tracing::warn!(%error, "which cached repositories are public can't be read yet: only members can pull them");
        }
        let migration = pre_join::open(config, env, engines).transpose().map(|earlier| {
            // The mesh has the current data, and serving that is better than not starting.
            let earlier = earlier.map_err(|error| {
                tracing::error!(%error, "this node's data from before it joined can't be read");
                format!(
                    "this node's data from before it joined can't be read: {error}. Restore earlier/meta.redb from \
                     a copy and restart, or discard the data: portolan mesh migration --end"
                )
            });
            let (fs, data) = (Arc::clone(&env.fs), data.clone());
            Migration::new(OpenMigration {
                earlier,
                forget: Box::new(move || pre_join::forget(&*fs, &data)),
                store: Arc::clone(&store),
                model: Arc::clone(&model),
                site: Arc::clone(&site),
                secret: secret.clone(),
                clock: Arc::clone(&env.clock),
                entropy: Arc::clone(&env.entropy),
                scope: requests.clone(),
            })
        });
        let (clock, entropy) = (Arc::clone(&env.clock), Arc::clone(&env.entropy));
        let audit = AuditTrail::new(Arc::clone(&storage.audit), Arc::clone(&model), Arc::clone(&clock), &*entropy);
        let resources = Resources::new(
            Arc::clone(&store),
            Arc::clone(&model),
            Arc::clone(&site),
            Arc::clone(&audit),
            Arc::clone(&clock),
            Arc::clone(&entropy),
        );
        let authenticator = Arc::new(authenticator.reaching(Arc::clone(&site), Arc::new(RealNetwork)));
        let handles = Handles {
            config: Arc::clone(config),
            role,
            cluster: cluster.clone(),
            jobs: Jobs::new(Arc::clone(&store), Arc::clone(&clock), requests.clone()),
            metrics: Arc::new(storage.metrics.without_sources()),
            supervisor: storage.supervisor.clone(),
            scope: requests.clone(),
            store,
            disk: storage.disk.clone(),
            model,
            site,
            transfers: fetch,
            cache,
            audit,
            resources,
            clock,
            entropy,
        };
        let workers = TaskScope::new();
        let mut registrations = Registrations::new(workers.clone(), Arc::clone(&handles.metrics));
        let parts = FeatureParts {
            authenticator: &authenticator,
            snapshots: storage.snapshots.clone(),
            migration,
            secret: secret.clone(),
            programs,
        };
        let services = Services::new(&handles, parts, &mut registrations);
        let mut scopes = vec![storage.scope.clone(), workers.clone(), engines.clone()];
        scopes.extend(cluster.is_some().then(|| requests.clone()));
        handles.metrics.add(metrics::Tasks(scopes));
        services.admin.apply_settings();
        if leads {
            services.admin.open_series(StateFile::at(Arc::clone(&env.fs), data, SERIES)).await;
            services.scanning.open_scanning(config).await;
            services
                .admin
                .open_jobs(std::mem::take(&mut registrations.jobs), &services.admin.config_in_effect())
                .await?;
        }
        let health = handles.store.health().clone();
        Ok(Self {
            storage: Arc::clone(storage),
            app: AppState::new(RestApi::new(services.clone()).http_parts(&handles, authenticator, health)),
            registrations: Mutex::new(registrations),
            protocols: OnceLock::new(),
            handles,
            services,
            requests,
            workers,
            password: made.clone().map_or(AdminPassword::Given, AdminPassword::Made),
            // A site that joined has the accounts of its mesh, and shows no welcome message.
            first_start: first_start && is_founder,
        })
    }

    /// Returns the configuration of the mesh runtime.
    pub(super) fn runtime_config(&self, config: &Config) -> MeshRuntimeConfig {
        MeshRuntimeConfig {
            config: Arc::new(config.clone()),
            env: self.storage.env.clone(),
            site: Arc::clone(&self.handles.site),
            secret: self.storage.secret.clone(),
            admin: Arc::clone(&self.services.admin),
            store: Arc::clone(&self.handles.store),
            model: Arc::clone(&self.handles.model),
            scope: self.requests.clone(),
        }
    }

    /// Tells the services the node's addresses.
    pub(super) fn listens_on(&self, bound: &BoundAddresses) {
        let config = &*self.storage.config;
        let address = WelcomeAddress::of(config, bound.main, &self.storage.env.process.host_name());
        self.services.admin.listens_on(addresses(bound), address.url.clone());
        self.services.admin.set_checks(cli::doctor::inside_node);
        self.services.webhooks.listens_at(address.url.clone(), address.is_guess.then(|| address.registry.clone()));
        let (ip, port) = (bound.main.ip(), bound.main.port());
        let loopback = if ip.is_ipv4() { "127.0.0.1" } else { "::1" };
        let host = if ip.is_unspecified() { loopback.into() } else { ip.to_string() };
        let listener = if bound.tls { Destination::Tls { host, port } } else { Destination::Plain { host, port } };
        self.services.upgrade.listens_on(listener, Destination::Socket(config.storage.data.join(cli::SOCKET)));
        let mut own = config.clone();
        own.http.public_url = None;
        self.services.scanning.open_to_adapters(AdapterAccess {
            public_url: address.url.clone(),
            internal_url: WelcomeAddress::of(&own, bound.main, &self.storage.env.process.host_name()).url,
            passes: self.app.scanner_passes(),
        });
    }

    /// Writes the address file for programs, and prints the address for users. A full disk does not prevent the start:
    /// pulls still work, and deletes free space.
    pub(super) fn announce(&self, bound: &BoundAddresses) {
        let NodeStorage { config, env, .. } = &*self.storage;
        let address = WelcomeAddress::of(config, bound.main, &self.storage.env.process.host_name());
        self.handles.store.make_room();
        let main = format!("{}://{}", if bound.tls { "https" } else { "http" }, bound.main);
        let cache = bound.mirror.map(|cache| format!("http://{cache}"));
        for (name, url) in [(cli::ADDRESS, Some(main)), (cli::MIRROR_ADDRESS, cache)] {
            let file = config.storage.data.join(name);
            if let Err(error) = write_address(&*env.fs, &file, url.as_deref()) {
                tracing::warn!(file = %file.display(), %error, "this node's address file can't be written");
            }
        }
        let data = config.storage.data.display().to_string();
        let text = match (&self.password, self.first_start) {
            (AdminPassword::Made(_), _) | (AdminPassword::Given, true) => {
                welcome::first_start(&address, &data, &self.password)
            }
            (AdminPassword::Given, false) => welcome::started(&address, &data),
        };
        let note = if env!("OPT_LEVEL") == "0" { welcome::QUICK_BUILD } else { "" };
        cli::terminal::print_line(&format!("{text}{note}"));
        tracing::info!(listen = ?addresses(bound), "ready");
    }

    /// Stops a lone node.
    pub(super) async fn stop(&self, config: &Config, part: &MeshRuntime) -> Result<(), ServeError> {
        self.app.readiness().draining();
        part.leave().await;
        // The server closes remaining connections after its own timeout; the rest is for work that outlives its
        // request.
        let left = self.requests.stop(config.http.drain.0 + WORKERS_END).await + self.workers.stop(WORKERS_END).await;
        // A push may have arrived since `portolan join` looked.
        let is_unused = || left == 0 && sites::is_unused(self.handles.store.meta(), &self.handles.model);
        let marked = pre_join::mark_unused(config, &self.storage.env, is_unused);
        base::workers::report("this node's unused data will be migrated", marked);
        self.save().await;
        self.storage.publish_snapshot().await;
        self.storage.close(left).await
    }

    /// Stores what a stopping leader has only in memory.
    pub(super) async fn save(&self) {
        self.handles.site.save_names().await;
        self.handles.site.save_uplink(&TaskScope::new(), true).await;
        self.services.placement.save_pull_counts().await;
        self.handles.cache.maintain(true).await;
        self.services.admin.sample_series(self.app.metrics()).await;
        let admin = Arc::clone(&self.services.admin);
        let _ = TaskScope::new().run_blocking("write the series", move || admin.save_series()).await;
        self.handles.audit.log().end_counting();
        drain_audit(TaskScope::new(), Arc::clone(self.handles.audit.log()), Drain::IfAnyWaits).await;
        workers::sync_deferred(Arc::clone(&self.handles.store)).await;
    }
}

/// Opens the certificates that are presented to clients when the mesh's own CA vouches for this site.
fn open_certificates(storage: &NodeStorage, role: Role) -> Result<Arc<Certificates>, ServeError> {
    let NodeStorage { config, env, store, .. } = storage;
    let membership = store.meta().membership();
    let begins = (membership.is_founder() && role == Role::Leader).then(|| MeshId::of(&membership.root));
    let (clock, entropy) = (Arc::clone(&storage.time), Arc::clone(&env.entropy));
    // Invalid hosts were rejected with the configuration.
    let names = config.http.hosts().unwrap_or_default();
    Ok(Certificates::open(identity_files(config, env), names, begins, clock, entropy)?)
}

async fn open_auth(
    storage: &NodeStorage,
    role: Role,
    model: &Arc<Model>,
    tasks: &TaskScope,
) -> Result<(Authenticator, Option<ClientSecret>), ServeError> {
    let NodeStorage { config, env, store, .. } = storage;
    // A Kubernetes Secret made from a file ends with a line break.
    let set = std::env::var(PASSWORD_VARIABLE).ok().map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
    let set = set.filter(|text| !text.is_empty()).map(ClientSecret::new);
    let parts = OpenAuth {
        store: Arc::clone(store),
        model: Arc::clone(model),
        clock: Arc::clone(&env.clock),
        entropy: Arc::clone(&env.entropy),
        tasks: tasks.clone(),
        rules: AuthRules {
            token_ttl: config.auth.token_ttl.0,
            cache_ttl: config.auth.credential_cache.0,
            password_checks: config.limits.password_checks as usize,
        },
    };
    Ok(match role {
        Role::Leader => Authenticator::open(parts, set).await?,
        Role::Follower => (Authenticator::open_follower(parts).await?, None),
    })
}

/// Opens the proxy cache, with this node's local settings for upstreams.
async fn open_cache(
    config: &Config,
    env: &Environment,
    (store, model, fetch): (&Arc<Store>, &Arc<Model>, &Transfers),
    scope: &TaskScope,
) -> Result<ProxyCache, ServeError> {
    let invalid = |error: String| ServeError::Process(io::Error::new(io::ErrorKind::InvalidInput, error));
    let through = config.proxy.outbound().map_err(|error| invalid(format!("proxy.through {error}")))?;
    let parts = OpenProxyCache {
        store: Arc::clone(store),
        model: Arc::clone(model),
        fetch: fetch.clone(),
        clock: Arc::clone(&env.clock),
        entropy: Arc::clone(&env.entropy),
        fs: Arc::clone(&env.fs),
        network: Arc::new(RealNetwork),
        scope: scope.clone(),
        own: LocalUpstreamSettings { credentials: config.proxy.credentials.clone(), through },
        most: Some(config.proxy.cache.0).filter(|most| *most > 0),
        note: StateFile::at(Arc::clone(&env.fs), &config.storage.data, "caches"),
    };
    let opened = scope.run_blocking("read what the caches hold", move || ProxyCache::open(parts)).await;
    let cache = opened.map_err(|lost| invalid(lost.to_string()))?;
    cache.restore_fills().await?;
    Ok(cache)
}
