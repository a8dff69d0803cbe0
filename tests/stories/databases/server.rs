//! The two databases: their examples, the preparation of a node, and their own clients.

use std::fs::{self, Permissions};
use std::net::IpAddr;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use codeco_console::local::free_address;
use codeco_tests::{host, postgresql_programs};

use crate::stage::workspace;

const PASSWORD: &str = "only-for-this-story";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    Postgresql,
    Redis,
}

/// The value of the one setting in which the versions of a manifest differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Memory {
    Megabytes(u64),
    /// The server refuses to start.
    Invalid,
}

/// The value in the examples.
pub(super) const FIRST_MEMORY: Memory = Memory::Megabytes(32);

#[derive(Debug, Clone, Copy)]
pub(super) struct Server {
    product: Product,
    host: IpAddr,
    port: u16,
}

impl Server {
    pub(super) fn new(product: Product) -> Self {
        Self { product, host: host(), port: free_address().unwrap().port() }
    }

    /// Returns the name of its application, claim and secret.
    pub(super) fn name(self) -> &'static str {
        match self.product {
            Product::Postgresql => "postgresql",
            Product::Redis => "redis",
        }
    }

    fn user(self) -> u32 {
        let name = match self.product {
            Product::Postgresql => "postgres",
            Product::Redis => "redis",
        };
        let output = Command::new("id").args(["-u", name]).output().unwrap();
        String::from_utf8(output.stdout).unwrap().trim().parse().unwrap()
    }

    /// Returns the folder of its claim in an agent's state.
    pub(super) fn claim(self, state: &Path) -> PathBuf {
        state.join("claims/default").join(self.name())
    }

    /// Prepares a node as docs/reference/runtimes.md#run-a-database says.
    pub(super) fn prepare(self, state: &Path) {
        let claim = self.claim(state);
        fs::create_dir_all(&claim).unwrap();
        fs::set_permissions(&claim, Permissions::from_mode(0o700)).unwrap();
        chown(&claim, Some(self.user()), None).unwrap();
        let secret = state.join("secrets/default").join(self.name());
        fs::create_dir_all(&secret).unwrap();
        codeco_transport::identity::write_private(&secret.join("password"), PASSWORD.as_bytes()).unwrap();
    }

    /// Returns its example, with this machine's user and programs, its own address, and `memory`.
    pub(super) fn manifest(self, memory: Memory) -> String {
        let example = workspace(&format!("deploy/examples/{}-process.yaml", self.name()));
        let (usual_port, unit) = match self.product {
            Product::Postgresql => ("5432", "MB"),
            Product::Redis => ("6379", "mb"),
        };
        let memory = match memory {
            Memory::Megabytes(count) => format!("value: {count}{unit}"),
            Memory::Invalid => "value: plenty".to_owned(),
        };
        fs::read_to_string(example)
            .unwrap()
            .replace(usual_port, &self.port.to_string())
            .replace("runAsUser: 999", &format!("runAsUser: {}", self.user()))
            .replace("/usr/lib/postgresql/15/bin", postgresql_programs().unwrap().to_str().unwrap())
            .replace("127.0.0.1", &self.host.to_string())
            .replace(&format!("value: 32{unit}"), &memory)
    }

    /// Returns its client, which reads commands from standard input and prints bare values.
    pub(super) fn client(self) -> Command {
        let mut client = match self.product {
            Product::Postgresql => {
                let mut psql = Command::new(postgresql_programs().unwrap().join("psql"));
                psql.args(["-XAtq", "-v", "ON_ERROR_STOP=1", "-U", "postgres"]);
                psql.env("PGPASSWORD", PASSWORD).env("PGCONNECT_TIMEOUT", "5");
                psql
            }
            Product::Redis => {
                let mut redis_cli = Command::new("redis-cli");
                redis_cli.arg("-e").env("REDISCLI_AUTH", PASSWORD);
                redis_cli
            }
        };
        client.args(["-h", &self.host.to_string(), "-p", &self.port.to_string()]);
        client
    }

    /// Runs one command, and returns the numbers that it prints.
    fn numbers(self, sql: &str, redis_command: &[&str]) -> Result<Vec<u64>, String> {
        let mut client = self.client();
        match self.product {
            Product::Postgresql => client.args(["-c", sql]),
            Product::Redis => client.args(redis_command),
        };
        let output = client.stdin(Stdio::null()).output().unwrap();
        if !output.status.success() {
            return Err(format!("{}: {output:?}", self.name()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(|line| line.parse().ok()).collect())
    }

    pub(super) fn create_table(self) {
        self.numbers("CREATE TABLE writes (number bigint PRIMARY KEY)", &["PING"]).unwrap();
    }

    /// Returns the command that stores `number`. The server acknowledges it with `1`.
    pub(super) fn write_command(self, number: u64) -> String {
        match self.product {
            Product::Postgresql => format!("INSERT INTO writes VALUES ({number}) RETURNING 1;"),
            Product::Redis => format!("SADD writes {number}"),
        }
    }

    pub(super) fn stored_writes(self) -> Result<Vec<u64>, String> {
        self.numbers("SELECT number FROM writes", &["SMEMBERS", "writes"])
    }

    /// Returns the setting with which the server runs.
    pub(super) fn memory(self) -> Result<Memory, String> {
        let sql = "SELECT pg_size_bytes(current_setting('shared_buffers'))";
        let bytes = self.numbers(sql, &["CONFIG", "GET", "maxmemory"])?.pop().ok_or("no value")?;
        Ok(Memory::Megabytes(bytes >> 20))
    }
}
