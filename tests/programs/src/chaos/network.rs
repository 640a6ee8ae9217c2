//! A machine's place in the network: a namespace with one wire to a bridge, and what can be wrong with that wire.
//!
//! Faults are between machines. Whoever runs them, and the clients, stand at the bridge itself and are always heard, but
//! for a wire that is pulled.

use super::tool;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Where other processes of the cluster are answered.
pub const PORT: u16 = 9010;
/// Where the relay of a late wire listens.
const RELAY_PORT: u16 = 9099;
/// Of those at the bridge.
const BRIDGE: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);

/// What can be wrong with a wire.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Nothing comes from other machines.
    Deaf,
    /// Nothing gets to other machines.
    Mute,
    /// Nothing comes from, or gets to, these machines.
    CutFrom(Vec<Ipv4Addr>),
    /// Three packets of ten are lost, each way.
    Lossy,
    /// It answers other machines, but cannot call them.
    NoCalls,
    /// Its large packets to nodes vanish, as with a wrong MTU.
    SmallPacketsOnly,
    /// It is pulled.
    Pulled,
    /// 2 Mbit/s, each way.
    Narrow,
    /// Whatever others ask takes so many milliseconds more, and so does the answer.
    Late(u32),
}

/// Makes the bridge.
///
/// # Errors
/// The system refuses.
pub fn make_bridge() -> Result<(), String> {
    tool::run("ip link add bridge type bridge")?;
    tool::run(&format!("ip addr add {BRIDGE}/24 dev bridge"))?;
    tool::run("ip link set bridge up").map(drop)
}

/// A machine's place.
#[derive(Debug)]
pub struct Place {
    /// Its name.
    pub name: String,
    /// Its address.
    pub address: Ipv4Addr,
    relay: Option<Child>,
}

impl Place {
    /// Makes one. `number`: from 2 on, each once.
    ///
    /// # Errors
    /// The system refuses.
    pub fn make(name: &str, number: u8) -> Result<Self, String> {
        let [a, b, c, _] = BRIDGE.octets();
        let place = Self {
            name: name.to_owned(),
            address: Ipv4Addr::new(a, b, c, number),
            relay: None,
        };
        tool::run(&format!("ip netns add {name}"))?;
        tool::run(&format!(
            "ip link add to-{name} type veth peer name eth0 netns {name}"
        ))?;
        tool::run(&format!("ip link set to-{name} master bridge up"))?;
        place.inside(&format!("ip addr add {}/24 dev eth0", place.address))?;
        place.inside("ip link set eth0 up")?;
        place.inside("ip link set lo up")?;
        Ok(place)
    }

    /// A command that will run there. It becomes the program itself, with the same process id.
    #[must_use]
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.name));
        command.arg(program);
        command
    }

    /// Something goes wrong with the wire, beside what is wrong already.
    ///
    /// # Errors
    /// The kernel does not have what it takes.
    pub fn strike(&mut self, fault: &Fault) -> Result<(), String> {
        const LOSS: &str = "numgen random mod 100 < 30";
        match fault {
            Fault::Deaf => self.drop_packets("in", &format!("ip saddr != {BRIDGE}")),
            Fault::Mute => self.drop_packets("out", &format!("ip daddr != {BRIDGE}")),
            Fault::CutFrom(others) => others.iter().try_for_each(|other| {
                self.drop_packets("in", &format!("ip saddr {other}"))?;
                self.drop_packets("out", &format!("ip daddr {other}"))
            }),
            Fault::Lossy => {
                self.drop_packets("in", &format!("ip saddr != {BRIDGE} {LOSS}"))?;
                self.drop_packets("out", &format!("ip daddr != {BRIDGE} {LOSS}"))
            }
            Fault::NoCalls => self.drop_packets("out", &format!("tcp dport {PORT}")),
            Fault::SmallPacketsOnly => {
                self.drop_packets("out", &format!("tcp dport {PORT} meta length > 1400"))
            }
            Fault::Pulled => tool::run(&format!("ip link set to-{} down", self.name)).map(drop),
            Fault::Narrow => {
                const RATE: &str = "root tbf rate 2mbit burst 32kb latency 300ms";
                self.inside(&format!("tc qdisc replace dev eth0 {RATE}"))?;
                tool::run(&format!("tc qdisc replace dev to-{} {RATE}", self.name)).map(drop)
            }
            Fault::Late(millis) => self.be_late(*millis),
        }
    }

    /// All is well with the wire again.
    ///
    /// # Errors
    /// The system refuses.
    pub fn mend(&mut self) -> Result<(), String> {
        self.inside("nft flush ruleset")?;
        // There may be none.
        let _ = self.inside("tc qdisc del dev eth0 root");
        let _ = tool::run(&format!("tc qdisc del dev to-{} root", self.name));
        self.end_relay();
        tool::run(&format!("ip link set to-{} up", self.name)).map(drop)
    }

    /// `way`: `in` or `out`, as the machine sees it.
    fn drop_packets(&self, way: &str, which: &str) -> Result<(), String> {
        let wire = if way == "in" { "iifname" } else { "oifname" };
        self.add_rule(way, &format!("{wire} != lo {which} drop"))
    }

    fn add_rule(&self, way: &str, rule: &str) -> Result<(), String> {
        let rules = format!(
            "add table inet chaos; add chain inet chaos {way} {{ type filter hook {way}put priority 0 ; }}; \
             add rule inet chaos {way} {rule}"
        );
        self.inside(&format!("nft {rules}")).map(drop)
    }

    /// New connections from elsewhere are led through a relay; old ones are ended, so that there are new ones.
    fn be_late(&mut self, millis: u32) -> Result<(), String> {
        let itself = std::env::current_exe().map_err(|error| error.to_string())?;
        let relay = self
            .command(&itself)
            .args(["--relay", &format!("0.0.0.0:{RELAY_PORT}")])
            .args(["--relay-to", &format!("{}:{PORT}", self.address)])
            .args(["--relay-ms", &millis.to_string()])
            .stdin(Stdio::null())
            .spawn()
            .map_err(|error| error.to_string())?;
        self.relay = Some(relay);
        self.inside(&format!(
            "nft add table ip late; add chain ip late in {{ type nat hook prerouting priority -100 ; }}; \
             add rule ip late in iifname eth0 tcp dport {PORT} redirect to :{RELAY_PORT}"
        ))?;
        // What was redirected has the relay's port by now.
        self.add_rule(
            "in",
            &format!("iifname eth0 tcp dport {PORT} reject with tcp reset"),
        )
    }

    fn end_relay(&mut self) {
        if let Some(mut relay) = self.relay.take() {
            // It may have ended.
            let _ = relay.kill();
            let _ = relay.wait();
        }
    }

    fn inside(&self, line: &str) -> Result<String, String> {
        tool::run(&format!("nsenter --net=/run/netns/{} {line}", self.name))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.end_relay();
    }
}
