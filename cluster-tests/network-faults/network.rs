//! A network of hosts whose packets pass through this process, which delays or drops them.
//!
//! ```text
//!   host 1 (a namespace) ── TUN device ──┐
//!   host 2 (a namespace) ── TUN device ──┼── rules ── queue by time ──> the device of the destination
//!   this process         ── TUN device ──┘
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use campanile_cluster_tests::cluster::Host;
use campanile_cluster_tests::process::Process;
use campanile_testkit::seed::{Rng, Seed};
use tempfile::TempDir;
use tun_tap::{Iface, Mode};

/// The number of this process in the network. Hosts have the numbers of their nodes.
pub(crate) const OWN: usize = 254;
/// The address of the clients and the receiver.
pub(crate) const OWN_IP: Ipv4Addr = ip(OWN);

const fn ip(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, host as u8)
}

/// Fails with the remedy if this machine cannot run the scenarios.
pub(crate) fn check_machine() -> Result<(), &'static str> {
    let works = |words: &[&str]| {
        Command::new(words[0]).args(&words[1..]).output().is_ok_and(|it| it.status.success())
    };
    if !works(&["ip", "-V"]) || !works(&["nsenter", "-V"]) {
        return Err("install iproute2 and util-linux");
    }
    if !works(&["unshare", "--net", "true"]) {
        return Err(
            "a network namespace cannot be created; run this as root, in a container with --privileged",
        );
    }
    match works(&["unshare", "--net", "ip", "tuntap", "add", "mode", "tun", "name", "probe"]) {
        true => Ok(()),
        false => {
            Err("a TUN device cannot be created; load the module tun, or give the container /dev/net/tun")
        }
    }
}

/// What happens to the packets between two nodes. Only `cut` and `client_delay` affect those of this process.
#[derive(Default)]
pub(crate) struct Rules {
    /// The pairs of sender and receiver whose packets are dropped.
    pub(crate) cut: BTreeSet<(usize, usize)>,
    /// The percentage of packets that are dropped.
    pub(crate) loss: u64,
    /// What each host adds to a round trip. The round trip between two hosts is the sum of their values.
    pub(crate) delays: BTreeMap<usize, Duration>,
    /// The delay of each packet to and from this process.
    pub(crate) client_delay: Duration,
    /// The TCP connections that were seen, each direction by its hosts and ports.
    pub(crate) connections: BTreeSet<(usize, usize, [u8; 4])>,
    /// Those whose packets are dropped.
    pub(crate) forgotten: BTreeSet<(usize, usize, [u8; 4])>,
}

impl Rules {
    /// Returns the delay of a packet, or `None` to drop it.
    fn delay(&mut self, from: usize, to: usize, ports: [u8; 4], rng: &mut Rng) -> Option<Duration> {
        if from == OWN || to == OWN {
            return (!self.cut.contains(&(from, to))).then_some(self.client_delay);
        }
        self.connections.insert((from, to, ports));
        let is_dropped = self.cut.contains(&(from, to)) || self.forgotten.contains(&(from, to, ports));
        let share = |host| self.delays.get(&host).copied().unwrap_or_default();
        (!is_dropped && !rng.percent(self.loss)).then(|| (share(from) + share(to)) / 2)
    }
}

/// The hosts and their router. The threads end with this process.
pub(crate) struct Network {
    pub(crate) hosts: Vec<Host>,
    rules: Arc<Mutex<Rules>>,
    /// The processes that keep the namespaces.
    _keepers: (Vec<Process>, TempDir),
}

impl Network {
    /// Creates the hosts. This process must be in a new namespace.
    pub(crate) fn new(size: usize, seed: Seed) -> Self {
        let device = |host| Arc::new(Iface::without_packet_info(&format!("tun{host}"), Mode::Tun).unwrap());
        let devices: BTreeMap<usize, Arc<Iface>> =
            (1..=size).chain([OWN]).map(|host| (host, device(host))).collect();
        let folder = tempfile::tempdir().unwrap();
        let keepers: Vec<Process> = (0..size).map(|_| namespace(&folder)).collect();
        let hosts: Vec<Host> =
            keepers.iter().zip(1..).map(|(it, host)| Host { ip: ip(host), pid: it.pid() }).collect();
        configure(|| Command::new("ip"), OWN);
        for (host, number) in hosts.iter().zip(1..) {
            run(Command::new("ip"), &format!("link set tun{number} netns {}", host.pid));
            configure(|| host.command("ip"), number);
        }
        let (rules, (queue, queued)) = (Arc::<Mutex<Rules>>::default(), mpsc::sync_channel(4_096));
        for (from, device) in devices.clone() {
            let (rules, queue, mut rng) =
                (Arc::clone(&rules), queue.clone(), seed.rng(&format!("host {from}")));
            std::thread::spawn(move || {
                let mut buffer = [0; 2_000];
                while let Ok(length) = device.recv(&mut buffer) {
                    // An IPv4 header without options, and the ports.
                    let packet @ [
                        0x45,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        _,
                        to,
                        a,
                        b,
                        c,
                        d,
                        ..,
                    ] = &buffer[..length]
                    else {
                        continue;
                    };
                    let to = usize::from(*to);
                    if let Some(delay) = rules.lock().unwrap().delay(from, to, [*a, *b, *c, *d], &mut rng) {
                        queue.send((Instant::now() + delay, to, packet.to_vec())).unwrap();
                    }
                }
            });
        }
        std::thread::spawn(move || deliver(&queued, &devices));
        Self { hosts, rules, _keepers: (keepers, folder) }
    }

    pub(crate) fn rules(&self) -> MutexGuard<'_, Rules> {
        self.rules.lock().unwrap()
    }

    /// Drops the packets from these nodes to those.
    pub(crate) fn cut_one_way(&self, senders: &[usize], receivers: &[usize]) {
        self.rules().cut.extend(senders.iter().flat_map(|from| receivers.iter().map(|to| (*from, *to))));
    }

    /// Drops the packets between two groups of nodes.
    pub(crate) fn cut(&self, some: &[usize], others: &[usize]) {
        self.cut_one_way(some, others);
        self.cut_one_way(others, some);
    }

    /// Sets the share of each node in a round trip, in milliseconds.
    pub(crate) fn delay(&self, shares: [u64; 3]) {
        self.rules().delays = (1..).zip(shares.map(Duration::from_millis)).collect();
    }

    /// Ends all faults.
    pub(crate) fn heal(&self) {
        *self.rules() = Rules::default();
    }

    /// Returns a second address of this process that only this node cannot reach. Its connections fail immediately.
    pub(crate) fn address_unreachable_from(&self, node: usize) -> Ipv4Addr {
        // The router reads only the last byte of an address.
        let address = Ipv4Addr::new(10, 77, 1, OWN as u8);
        run(Command::new("ip"), &format!("address add {address}/32 dev tun{OWN}"));
        run(self.hosts[node - 1].command("ip"), &format!("route add unreachable {address}"));
        address
    }
}

/// Starts a process in a new network namespace.
fn namespace(folder: &TempDir) -> Process {
    let mut command = Command::new("unshare");
    command.args(["--net", "sleep", "3600"]);
    let process = Process::start(command, &folder.path().join("hosts.log")).unwrap();
    let namespace_of = |pid: &str| std::fs::read_link(format!("/proc/{pid}/ns/net")).unwrap();
    while namespace_of(&process.pid().to_string()) == namespace_of("self") {
        std::thread::yield_now();
    }
    process
}

fn configure(ip_command: impl Fn() -> Command, host: usize) {
    run(ip_command(), "link set lo up");
    run(ip_command(), &format!("address add {}/16 dev tun{host}", ip(host)));
    run(ip_command(), &format!("link set tun{host} up"));
}

fn run(mut command: Command, arguments: &str) {
    assert!(command.args(arguments.split(' ')).status().unwrap().success(), "{command:?}");
}

/// Writes each packet to the device of its destination when its time has come.
fn deliver(queued: &mpsc::Receiver<(Instant, usize, Vec<u8>)>, devices: &BTreeMap<usize, Arc<Iface>>) {
    let mut waiting: BTreeMap<(Instant, u64), (usize, Vec<u8>)> = BTreeMap::new();
    for number in 0.. {
        let next = waiting.keys().next().map(|(at, _)| at.saturating_duration_since(Instant::now()));
        match queued.recv_timeout(next.unwrap_or(Duration::from_secs(1))) {
            Ok((at, to, packet)) => _ = waiting.insert((at, number), (to, packet)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        while let Some(due) = waiting.first_entry().filter(|first| first.key().0 <= Instant::now()) {
            let (to, packet) = due.remove();
            // A device that is down loses the packet.
            let _ = devices.get(&to).map(|device| device.send(&packet));
        }
    }
}
