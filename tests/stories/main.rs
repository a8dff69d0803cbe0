//! All stories (end-to-end tests with real processes), one module per theme. See `codeco_tests::story` for
//! how stories run and fail, and CONTRIBUTING.md for how to run one.
#![allow(clippy::unwrap_used)]

mod acknowledged;
mod addresses;
mod adoption;
mod attacker;
mod backup;
mod brake;
mod carbon;
mod changes;
mod channels;
mod classes;
mod console;
mod console_server;
mod containers;
mod crash;
mod daily;
mod databases;
mod dev_command;
mod devices;
mod election;
mod energy;
mod examples;
mod exposing;
mod features;
mod federation;
mod gitops;
mod handover;
mod health;
mod homes;
mod hostile;
mod hubless;
mod identity;
mod kepler;
mod keycloak;
mod kinds;
mod kubectl_habits;
mod kubernetes;
mod kubernetes_bed;
mod kubernetes_examples;
mod kubernetes_faults;
mod kubernetes_guard;
mod kubernetes_hubs;
mod kubernetes_install;
mod kubernetes_jobs;
mod kubernetes_needs;
mod kubernetes_pods;
mod kubernetes_scale;
mod kubernetes_scheduler;
mod kubernetes_status;
mod kubernetes_volumes;
mod learning;
mod leaving;
mod life;
mod looking;
mod machine_faults;
mod monitoring;
mod netlab;
mod objects;
mod once;
mod partition;
mod pins;
mod plain_manifests;
mod privacy;
mod reasons;
mod rebalance;
mod relay;
mod released;
mod restart;
mod rollout;
mod rules;
mod runs;
mod same_node;
mod scaling;
mod second_hub;
mod services;
mod sign_in;
mod sites;
mod small_init;
mod source_replicas;
mod stage;
mod streams;
mod summary;
mod supervision;
mod terminal;
mod thanos;
mod traces;
mod traffic;
mod tutorial;
mod upgrade;
mod usage;
mod walls;
mod watching;
mod waves;

use std::process::ExitCode;

fn main() -> ExitCode {
    channels::differential::copies::run_if_asked();
    // The longest come first, so that the run does not end by waiting for one of them.
    codeco_tests::story::main(
        env!("CARGO_BIN_EXE_codeco-under-test"),
        codeco_tests::story::Suite::Complete,
        &[
            kubernetes_bed::daily::STORIES,
            kubernetes_bed::faults::STORIES,
            kubernetes_bed::lifecycle::STORIES,
            kubernetes_bed::nodes::STORIES,
            kubernetes_bed::objects::STORIES,
            kubernetes_bed::releases::STORIES,
            kubernetes_bed::scaling::STORIES,
            kubernetes_bed::shared_cluster::STORIES,
            kubernetes_bed::stateful::STORIES,
            kubernetes_bed::STORIES,
            backup::STORIES,
            containers::accidents::STORIES,
            containers::baseline::STORIES,
            containers::both_kinds::STORIES,
            containers::cost::STORIES,
            containers::fit::STORIES,
            containers::guide::STORIES,
            containers::load::STORIES,
            containers::network::STORIES,
            containers::outages::STORIES,
            containers::pod_spec::STORIES,
            containers::prompt::STORIES,
            containers::pulls::STORIES,
            containers::sources::STORIES,
            containers::versions::STORIES,
            containers::STORIES,
            scaling::ahead::STORIES,
            changes::STORIES,
            classes::STORIES,
            kubernetes_install::ocm::STORIES,
            thanos::STORIES,
            keycloak::STORIES,
            channels::differential::STORIES,
            channels::faults::STORIES,
            channels::links::STORIES,
            channels::panics::STORIES,
            channels::residency::STORIES,
            channels::everyday::STORIES,
            services::STORIES,
            services::kubernetes::STORIES,
            channels::datagrams::STORIES,
            channels::callers::STORIES,
            exposing::STORIES,
            databases::STORIES,
            traffic::STORIES,
            streams::STORIES,
            identity::STORIES,
            kubernetes_faults::STORIES,
            netlab::STORIES,
            netlab::all_at_once::STORIES,
            machine_faults::STORIES,
            kubernetes_install::STORIES,
            kubernetes_install::life::STORIES,
            kubernetes_install::guide::STORIES,
            kubernetes_install::images::STORIES,
            kubernetes_install::outage::STORIES,
            kubernetes_install::usage::STORIES,
            kubernetes_install::versions::STORIES,
            kubernetes_install::rights::STORIES,
            kubernetes_install::platforms::STORIES,
            kubernetes_jobs::STORIES,
            kubernetes_volumes::STORIES,
            kubernetes_needs::STORIES,
            kubernetes_pods::STORIES,
            kubernetes_scale::STORIES,
            addresses::STORIES,
            relay::STORIES,
            learning::STORIES,
            federation::STORIES,
            usage::STORIES,
            privacy::STORIES,
            scaling::zero::STORIES,
            scaling::STORIES,
            kubernetes_examples::STORIES,
            kubernetes_guard::STORIES,
            kubernetes_scheduler::STORIES,
            kubernetes_hubs::STORIES,
            gitops::STORIES,
            kepler::STORIES,
            kubernetes::STORIES,
            objects::STORIES,
            pins::STORIES,
            plain_manifests::STORIES,
            crash::STORIES,
            partition::STORIES,
            election::STORIES,
            hostile::STORIES,
            supervision::STORIES,
            handover::STORIES,
            devices::STORIES,
            examples::STORIES,
            tutorial::STORIES,
            released::STORIES,
            upgrade::STORIES,
            brake::STORIES,
            restart::STORIES,
            small_init::STORIES,
            acknowledged::STORIES,
            adoption::STORIES,
            rebalance::STORIES,
            life::STORIES,
            daily::STORIES,
            daily::logs::STORIES,
            daily::tunnels::STORIES,
            kinds::STORIES,
            runs::STORIES,
            reasons::STORIES,
            rollout::STORIES,
            same_node::STORIES,
            health::STORIES,
            kubectl_habits::STORIES,
            waves::STORIES,
            walls::STORIES,
            watching::STORIES,
            homes::STORIES,
            rules::STORIES,
            sign_in::STORIES,
            console_server::STORIES,
            sites::STORIES,
            source_replicas::STORIES,
            looking::STORIES,
            features::STORIES,
            summary::STORIES,
            hubless::STORIES,
            once::disks::STORIES,
            once::in_force::STORIES,
            once::names::STORIES,
            monitoring::STORIES,
            traces::STORIES,
            energy::STORIES,
            carbon::STORIES,
            leaving::STORIES,
            dev_command::STORIES,
            console::STORIES,
        ],
    )
}
