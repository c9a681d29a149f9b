//! The table of the benchmark's rows.

use std::io;

use crate::plan::Plan;
use crate::report::Report;
use crate::server::Ground;
use crate::{
    bucket, cluster, footprint, gate, history, images, links, listings, mesh, proxy, pull, push, records, restore,
    rights, scale, surveys, undo, upkeep,
};

const GIB: usize = 1 << 30;

/// A group of measurements with servers of its own. [`ROWS`] describes each.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Row {
    Sizing,
    Manifest,
    Small,
    Large,
    Tls,
    Cold,
    Upkeep,
    Undo,
    Restore,
    PushLarge,
    PushSmall,
    PushImage,
    Image,
    Engines,
    Idle,
    Scale,
    ScaleMesh,
    Memory,
    Start,
    Records,
    Rights,
    Gate,
    Listings,
    History,
    Surveys,
    Mesh,
    Membership,
    Dashboard,
    Newcomer,
    Rest,
    Growth,
    Bucket,
    BucketMemory,
    BucketGc,
    Follower,
    Failover,
    Proxy,
    Links,
    Distant,
    Deltas,
    Leaves,
    Fleet,
    Flash,
}

impl Row {
    /// The name on the command line.
    pub(crate) fn name(self) -> &'static str {
        ROWS.iter().find(|entry| entry.row == self).map_or("", |entry| entry.name)
    }
}

/// The definition of a row.
pub(crate) struct Entry {
    pub(crate) row: Row,
    pub(crate) name: &'static str,
    pub(crate) measure: fn(&Ground, &Plan, &mut Report) -> io::Result<()>,
    /// Peak disk usage in bytes.
    pub(crate) disk: fn(&Plan) -> usize,
    /// The setup, shown by `--help` and above the results.
    pub(crate) method: &'static str,
}

/// Every row, in the order of measurement.
pub(crate) const ROWS: &[Entry] = &[
    Entry {
        row: Row::Sizing,
        name: "sizing",
        measure: links::run,
        disk: |_| links::DISK as usize,
        method: "A day of a hub with 40 leaves at 10 Mbit/s. The hub takes 200 pushes, and sends the two releases of the \
                 row `fleet` to eight leaves. At one shop six machines pull each. Cut off, it takes a push of 512 MiB and \
                 serves that. Both run `gc`, `scrub` and `backup`. The kernel limits the shop to 256 MiB, page cache \
                 included. Needs root.",
    },
    Entry {
        row: Row::Manifest,
        name: "manifest",
        measure: pull::manifests,
        disk: |_| GIB,
        method: "Manifests of about 900 bytes, in scattered order; nginx serves them as files. The generator is `wrk \
                 -t1`, and `h2load` for HTTP/2.",
    },
    Entry {
        row: Row::Small,
        name: "small",
        measure: pull::small,
        disk: |_| GIB,
        method: "200 blobs in scattered order. The generator is `wrk -t1`, and `h2load` for HTTP/2.",
    },
    Entry {
        row: Row::Large,
        name: "large",
        measure: pull::large,
        disk: |plan| 2 * plan.large,
        method: "The benchmark's own clients discard the bytes in the kernel (`MSG_TRUNC`). A turn takes half the \
                 usual time, and unfinished transfers count.",
    },
    Entry {
        row: Row::Tls,
        name: "tls",
        measure: pull::large_over_tls,
        disk: |plan| 2 * plan.large,
        method: "`h2load` fetches twice the size of the blob, in equal ranges from its start.",
    },
    Entry {
        row: Row::Cold,
        name: "cold",
        measure: pull::cold,
        disk: |plan| 2 * plan.cold * plan.cold_blobs,
        method: "`wrk` pulls small blobs: alone, and then while other clients read blobs of 4 MiB that they have \
                 evicted from the page cache. Its percentiles include the requests that a stall kept it from \
                 sending.",
    },
    Entry {
        row: Row::Upkeep,
        name: "upkeep",
        measure: upkeep::run,
        disk: |_| 2 * GIB,
        method: "Small pulls beside a collection of 2,000 blobs, a scrub at its default rate, and a new site on the \
                 same machine that takes 10,000 images.",
    },
    Entry {
        row: Row::Undo,
        name: "undo",
        measure: undo::run,
        disk: |_| GIB,
        method: "A lone node deletes 1,000 and 10,000 tagged images and restores them, by Harbor's API. One run each.",
    },
    Entry {
        row: Row::Restore,
        name: "restore",
        measure: restore::run,
        disk: |_| GIB,
        method: "Small images are restored from a back-up into an empty directory, once, and strace counts the syncs. \
                 A layer, a configuration and a manifest are one blob each.",
    },
    Entry {
        row: Row::PushLarge,
        name: "push-large",
        measure: push::large,
        disk: |plan| 2 * plan.rounds * plan.pushed,
        method: "New bytes in each round, by the benchmark's own client.",
    },
    Entry {
        row: Row::PushSmall,
        name: "push-small",
        measure: push::small,
        disk: |_| GIB,
        method: "New bytes in each round, by the benchmark's own clients.",
    },
    Entry {
        row: Row::PushImage,
        name: "push-image",
        measure: push::image,
        disk: push::image_disk,
        method: "The benchmark's own client pushes as Docker does: three layers at a time, then the configuration and \
                 the manifest. A turn has four new images, and a latency is that of one. In further turns strace \
                 counts the syncs of one image, up to the last 201. Needs root.",
    },
    Entry {
        row: Row::Image,
        name: "image",
        measure: images::skopeo,
        disk: images::disk,
        method: "skopeo copies from and to a directory, and logs in at Portolan each time.",
    },
    Entry {
        row: Row::Engines,
        name: "engines",
        measure: images::engines,
        disk: images::disk,
        method: "docker compresses and unpacks; containerd only moves the layers. An engine holds none of them when \
                 it pulls, and its daemon counts as the generator. Needs root.",
    },
    Entry {
        row: Row::Idle,
        name: "idle",
        measure: footprint::idle,
        disk: |_| GIB,
        method: "A new node with the default configuration for each round, after a login, a push and a pull. Resident \
                 memory (`VmRSS`) includes pages of the program. The kernel maps more of them while the whole file is \
                 in the page cache.",
    },
    Entry {
        row: Row::Scale,
        name: "scale",
        measure: scale::alone,
        disk: |plan| plan.records * 18_000,
        method: "Three nodes that are filled in bulk, each with ten times the manifests of the one before: a tenth \
                 in one repository, the rest in repositories of 100. Each has twelve projects, and an audit entry for \
                 each manifest. Each plan and job gets a restarted node. Those that can be repeated are, until they \
                 have taken 4 s. Memory is the peak of node and command; flat means at most 1.5 times. Lists are \
                 every GET route and `tests/bench/scale/requests.txt`; their times are given smallest node first.",
    },
    Entry {
        row: Row::ScaleMesh,
        name: "scale-mesh",
        measure: scale::connected,
        disk: |plan| plan.records * 52_000,
        method: "The nodes of `scale`, with a backup folder, Trivy, an outside registry, a second site and SeaweedFS \
                 on the same machine. The policy, the rule and the import cover the largest repository; a small \
                 import comes first. Jobs with a time for an item are stopped five turns (10 s) after their first \
                 progress; `rematch` and `move-to-disk` get what such a job left. One image in 500 is handed over. \
                 Memory is the sum of both nodes, which are not restarted between jobs. Then come the lists, and the \
                 views of the console, which are found by their links and loaded in up to three rounds. Needs root.",
    },
    Entry {
        row: Row::Memory,
        name: "memory",
        measure: footprint::memory,
        disk: |plan| footprint::AT_ONCE * plan.weighed,
        method: "Concurrent transfers, each kind at a fresh process.",
    },
    Entry {
        row: Row::Start,
        name: "start",
        measure: footprint::start,
        disk: |_| GIB,
        method: "From the start of the process to the first 200 of `/readyz`.",
    },
    Entry {
        row: Row::Records,
        name: "records",
        measure: records::run,
        disk: |plan| plan.records * 2048,
        method: "The metadata engine alone: five writes per tag, 101 records per change, 64 changes waiting. The \
                 size includes derived rows.",
    },
    Entry {
        row: Row::Rights,
        name: "rights",
        measure: rights::run,
        disk: |_| GIB,
        method: "The cost of tokens and passwords, and the time to refuse a forbidden resource against an absent \
                 one.",
    },
    Entry {
        row: Row::Gate,
        name: "gate",
        measure: gate::run,
        disk: |_| GIB,
        method: "One client pulls an image with a signature, and 1,000 findings that the gate has to look at.",
    },
    Entry {
        row: Row::Listings,
        name: "listings",
        measure: listings::run,
        disk: |_| 4 * GIB,
        method: "One administrator lists 10,000 projects, 100,000 repositories and 1,000,000 artifacts.",
    },
    Entry {
        row: Row::History,
        name: "history",
        measure: |ground, plan, report| {
            history::run(ground, plan, report);
            Ok(())
        },
        disk: |plan| if plan.quick { GIB } else { history::DISK as usize },
        method: "The metadata of three years of pushes, kept for 30 days, is written in bulk, without blob files and \
                 delete holds. Set-aside records and the names in old cuts are synthetic. The node then cuts a \
                 window's records and restores them, while a client pushes.",
    },
    Entry {
        row: Row::Surveys,
        name: "surveys",
        measure: surveys::run,
        disk: |_| GIB,
        method: "Pulls and probes beside anonymous lists: 10,000 artifacts by type, tags or size, 3 MiB of \
                 referrers, and searches.",
    },
    Entry {
        row: Row::Mesh,
        name: "mesh",
        measure: mesh::run,
        disk: |_| GIB,
        method: "Eight processes in separate networks, 20 ms apart. Needs root.",
    },
    Entry {
        row: Row::Membership,
        name: "membership",
        measure: crate::membership::run,
        disk: |_| GIB,
        method: "5,000 sites join over QUIC, and do not run. The first authority is lost, and the second renews all for \
                 three years, under libfaketime and with a `gc.history` of 10 s. The measured shops are real metered \
                 nodes; their CPU at rest is subtracted.",
    },
    Entry {
        row: Row::Dashboard,
        name: "dashboard",
        measure: crate::dashboard::run,
        disk: |_| GIB,
        method: "5,000 sites in eight regions join a real authority over QUIC, report 20 stored images and five in use, \
                 and do not run.",
    },
    Entry {
        row: Row::Newcomer,
        name: "newcomer",
        measure: mesh::run,
        disk: |_| GIB,
        method: "A new site joins one with 100,000 records. Needs root.",
    },
    Entry {
        row: Row::Rest,
        name: "rest",
        measure: mesh::run,
        disk: |_| GIB,
        method: "Two nodes and 48 members in one process hold 10,000 tags of 400 images in 20 projects, and idle for \
                 ten minutes.",
    },
    Entry {
        row: Row::Growth,
        name: "growth",
        measure: mesh::run,
        disk: |_| GIB,
        method: "The disk of a site that pulls nothing, after 9,000 pushes of images that share ten layers. Two \
                 nodes, and 38 members in one process.",
    },
    Entry {
        row: Row::Bucket,
        name: "bucket",
        measure: bucket::run,
        disk: |plan| 8 * plan.rounds * plan.weighed,
        method: "Portolan and docker-registry share a SeaweedFS on the same machine. Neither redirects. Needs root.",
    },
    Entry {
        row: Row::BucketMemory,
        name: "bucket-memory",
        measure: bucket::run,
        disk: |plan| 2 * bucket::CLIENTS * plan.pushed,
        method: "Large pushes at once into a SeaweedFS on the same machine. Needs root.",
    },
    Entry {
        row: Row::BucketGc,
        name: "bucket-gc",
        measure: bucket::run,
        disk: |_| 2 * GIB,
        method: "A proxy before the bucket counts the requests of a collection. Needs root.",
    },
    Entry {
        row: Row::Follower,
        name: "follower",
        measure: cluster::run,
        disk: |_| GIB,
        method: "Warm pulls at a follower, against a lone node. PostgreSQL and SeaweedFS run on the same machine. \
                 Needs root.",
    },
    Entry {
        row: Row::Failover,
        name: "failover",
        measure: cluster::run,
        disk: |_| GIB,
        method: "The leader of three nodes behind nginx is killed. Needs root.",
    },
    Entry {
        row: Row::Proxy,
        name: "proxy",
        measure: proxy::run,
        disk: |plan| 16 * plan.pushed,
        method: "Pulls through a cache whose upstream is docker-registry, behind `tc tbf`. Needs root.",
    },
    Entry {
        row: Row::Links,
        name: "links",
        measure: links::run,
        disk: |_| links::DISK as usize,
        method: "Images over thin, lossy and shared links, which are emulated. Needs root.",
    },
    Entry {
        row: Row::Distant,
        name: "distant",
        measure: links::run,
        disk: |_| 2 * GIB,
        method: "A client pulls one layer through a site beside it, or straight from a central docker-registry, and \
                 curl pushes one over TLS. A busy server runs for 1 ms in every 10. A pull that is unfinished after \
                 30 s, or the smaller one after 10 s, counts with the bytes that it has. Each project of the commands \
                 has a quota, a retention rule, a policy and a robot. At most three rounds. Needs root.",
    },
    Entry {
        row: Row::Deltas,
        name: "deltas",
        measure: links::run,
        disk: |_| 4 * links::DISK as usize,
        method: "Upgrades of real packages as deltas. Needs root.",
    },
    Entry {
        row: Row::Leaves,
        name: "leaves",
        measure: links::run,
        disk: |_| links::DISK as usize,
        method: "Sites that can only dial out: many at one hub, their idle traffic, and pulls over thin links. The \
                 names of its cases begin with `idle`, `crowd`, `pulls` or `simulated`. Needs root.",
    },
    Entry {
        row: Row::Fleet,
        name: "fleet",
        measure: links::run,
        disk: |_| links::DISK as usize,
        method: "containerd in eight shops pulls an application of real packages, without unpacking it. Each shop is \
                 behind a NAT, with 10 Mbit/s, a round trip of 80 ms and 0.5 % loss; the head office has 50 Mbit/s. \
                 Times count from the start of the push, and ∞ means that a shop gave up. In the outage the shops' \
                 uplinks drop all packets, and an empty containerd pulls the patch release. At most three rounds. \
                 Needs root.",
    },
    Entry {
        row: Row::Flash,
        name: "flash",
        measure: links::run,
        disk: |_| links::DISK as usize,
        method: "All that a shop behind a NAT writes to ext4 in ten minutes, divided by the number of events. It has one hub \
                 and no policy. Each round is another shop of the same mesh. The hourly snapshot is left out. Needs root.",
    },
];
