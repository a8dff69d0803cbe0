//! A bed that stays open after its story, passed or failed, for trials by hand.
//!
//! With `CODECO_HOLD_BED=1` the test prints the path of a script `enter`, which opens a shell with `codeco`,
//! `kubectl` and `helm`. `bed end` stops the environment. The test `long_bed` gives a hub and two clusters.

use std::fs;
use std::time::Duration;

use super::{Bed, failure};
use crate::TestError;
use crate::real_node::write;

const HOLD_VARIABLE: &str = "CODECO_HOLD_BED";
/// Pause between two looks for an order.
const PAUSE: Duration = Duration::from_millis(300);

/// Returns `true` if beds stay open after their stories.
pub(crate) fn is_held() -> bool {
    std::env::var_os(HOLD_VARIABLE).is_some()
}

impl Bed {
    /// Prints how to reach the bed, and follows orders until one ends it.
    pub(super) fn hold(&mut self) {
        if self.clusters.is_empty() {
            return;
        }
        if let Err(error) = self.write_shell() {
            println!("the bed cannot be held: {error}");
            return;
        }
        let orders = self.folder().join("order");
        println!(
            "The bed is held. `{}` opens a shell in it, or runs its arguments there. It has:\n  \
             codeco, kubectl --context CLUSTER, helm --kube-context CLUSTER\n  \
             on NODE COMMAND...                                  runs a command on a node\n  \
             bed add CLUSTER | bed off NODE | bed on NODE        adds a node, or switches its power\n  \
             bed end                                             ends the bed",
            self.folder().join("enter").display()
        );
        loop {
            std::thread::sleep(PAUSE);
            let Ok(order) = fs::read_to_string(&orders) else { continue };
            let words: Vec<&str> = order.split_whitespace().collect();
            let done = self.follow(&words).and_then(|()| self.write_shell());
            let answer = done.map_or_else(|error| format!("{error}\n"), |()| "done\n".to_owned());
            let _ = write(self.folder(), "answer", &answer);
            let _ = fs::remove_file(&orders);
            if words == ["end"] {
                return;
            }
        }
    }

    fn follow(&mut self, order: &[&str]) -> Result<(), TestError> {
        let is_node = |name: &str| self.nodes.iter().any(|node| node.name() == name);
        match *order {
            ["add", name] if self.clusters.iter().any(|cluster| cluster.name() == name) => {
                self.add_node(name).map(drop)
            }
            ["on", name] if is_node(name) => self.power_on(name),
            ["off", name] if is_node(name) => {
                self.power_off(name);
                Ok(())
            }
            ["end"] => Ok(()),
            _ => Err(failure(&order.join(" "), &"expected add CLUSTER, off NODE, on NODE or end")),
        }
    }

    /// Writes the script `enter`, and the commands that it puts on the path.
    fn write_shell(&self) -> Result<(), TestError> {
        let commands = self.folder().join("commands");
        fs::create_dir_all(&commands).map_err(TestError::file(&commands))?;
        let script = |name: &str, text: &str| {
            let path = write(self.folder(), name, &format!("#!/bin/sh\n{text}\n"))?;
            let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
            fs::set_permissions(&path, executable).map_err(TestError::file(&path))
        };
        let programs = ["kubectl", "helm"].map(|name| (name, self.tools.program(name)));
        for (name, program) in programs.into_iter().chain([("codeco", self.images.command())]) {
            script(&format!("commands/{name}"), &format!("exec '{}' \"$@\"", program.display()))?;
        }
        let running = self.nodes.iter().filter_map(|node| Some((node.name(), node.first_process().ok()?)));
        let cases: Vec<String> = running.map(|(name, pid)| format!("{name}) first={pid} ;;\n")).collect();
        let on = format!(
            "case $1 in\n{}*) echo \"no node $1 is on\"; exit 2 ;;\nesac\nshift\n\
             exec nsenter --target $first --net --mount --uts --pid \"$@\"",
            cases.concat()
        );
        script("commands/on", &on)?;
        let folder = self.folder().display();
        let order = format!(
            "cd '{folder}'; echo \"$*\" >order.new; mv order.new order\n\
             while [ -e order ]; do sleep 0.3; done; [ \"$1\" = end ] || cat answer"
        );
        // A shell reads its script while it runs, so that of a waiting order must stay as it is.
        if !commands.join("bed").exists() {
            script("commands/bed", &order)?;
        }
        // The first file names the current context, which is that of the management cluster.
        let kubeconfigs: Vec<String> =
            self.clusters.iter().map(|cluster| cluster.kubeconfig().display().to_string()).collect();
        // nsenter's own choice is a login shell, which resets the path.
        let enter = format!(
            "export PATH='{}':\"$PATH\" KUBECONFIG='{}' CODECO_CONFIG='{}'\n\
             exec nsenter --net=/run/netns/{} \"${{@:-bash}}\"",
            commands.display(),
            kubeconfigs.join(":"),
            self.contexts().display(),
            self.network.name()
        );
        script("enter", &enter)
    }
}
