//! The orders that users and operators can give to the cores.

use super::{Focus, listed};

listed! {
    /// An order, named after its command.
    #[allow(missing_docs)]
    pub Order {
        /// `apply` of a name that no home has.
        Create,
        /// `apply` of a changed manifest.
        Change,
        /// `apply` of a manifest that differs only in its section `rollout`.
        ChangeSettings,
        /// `apply` of the same manifest once more, as by a controller.
        Reapply,
        Plan,
        Scale,
        Restart,
        Run,
        Rollback,
        Delete,
        Cordon,
        DrainNode,
        UncordonNode,
        DrainCluster,
        UncordonCluster,
        /// A plan of moves or preemptions, as `rebalance --apply` and the search for room make them.
        Rebalance,
        /// Another `--cluster-label` for the agents of a cluster.
        Relabel,
        SetRules,
        ForgetNode,
        ClusterLost,
        ReleaseLeadBrake,
        ReleaseHomeBrake,
        ReplaceElectorate,
        TakeOver,
    }
}

impl Order {
    /// Draws the orders of one run, each as often as its weight. A run lacks about half of the kinds, because
    /// some faults show only if no other order comes between (Groce et al., «Swarm testing», ISSTA 2012).
    pub fn draw_mix(focus: Focus, rng: &mut fastrand::Rng) -> Vec<Self> {
        let mut mix = Vec::new();
        for order in Self::ALL {
            let is_included = match order {
                Self::Create | Self::Change | Self::UncordonNode | Self::UncordonCluster => true,
                Self::Rollback if focus == Focus::Waves => true,
                _ => rng.bool(),
            };
            if is_included {
                mix.extend(std::iter::repeat_n(*order, order.weight(focus)));
            }
        }
        mix
    }

    /// Returns the order with which people often follow this one up, or take it back.
    pub(crate) fn sequel(self) -> Option<Self> {
        match self {
            Self::Change => Some(Self::Rollback),
            Self::Rollback => Some(Self::ChangeSettings),
            Self::Cordon => Some(Self::Change),
            Self::DrainNode => Some(Self::UncordonNode),
            Self::DrainCluster => Some(Self::UncordonCluster),
            _ => None,
        }
    }

    fn weight(self, focus: Focus) -> usize {
        match (self, focus) {
            (Self::Change, Focus::Waves) => 12,
            (Self::Rollback, Focus::Waves) | (Self::SetRules | Self::Cordon, Focus::Places) => 3,
            (Self::Run, Focus::Jobs) => 3,
            (Self::Change, _) => 5,
            (
                Self::DrainNode | Self::UncordonNode | Self::DrainCluster | Self::UncordonCluster,
                Focus::Places,
            ) => 4,
            (Self::Create | Self::Restart | Self::Rollback | Self::DrainNode | Self::Rebalance, _) => 2,
            _ => 1,
        }
    }
}
