//! The cluster of this crate's tests: some nodes in one process, each with its own folder, layout and acceptor.

use crate::acceptor::ControlAcceptor;
use crate::claims::Claims;
use crate::horizons::Horizons;
use crate::layout_store::LayoutStore;
use crate::layout_store::tests::layout as one_node;
use crate::plane::{ControlError, ControlOptions, ControlPlane};
use crate::recover::Recoverer;
use crate::recovery::RecoveryStore;
use crate::service::{ControlDoor, ControlService};
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_ring::layout::{Layout, NodeEntry};
use ringfort_wire::environment::Environment;
use ringfort_wire::local::LocalTransport;
use ringfort_wire::locks::Mutex;
use ringfort_wire::transport::{Service, Transport};
use std::sync::Arc;
use tempfile::TempDir;

pub(crate) fn id(number: u16) -> NodeId {
    NodeId::from_u128(u128::from(number))
}

/// Nodes 1 to `count`, of which some decide.
pub(crate) fn layout(version: u64, count: u16, control: &[u16]) -> Layout {
    let mut layout = one_node(7, version, "a:1");
    layout.nodes = (1..=count)
        .map(|node| {
            NodeEntry::new(
                id(node),
                format!("n{node}"),
                format!("a:{node}"),
                String::new(),
            )
        })
        .collect();
    layout.control = control.iter().map(|node| node - 1).collect();
    layout
}

/// Makes what the node of that number answers beside the control register.
type Behind = fn(u16) -> Arc<dyn Service>;

pub(crate) struct Running {
    pub(crate) folder: TempDir,
    pub(crate) layouts: Arc<LayoutStore>,
    pub(crate) acceptor: Arc<ControlAcceptor>,
    pub(crate) plane: ControlPlane,
    pub(crate) recoverer: Recoverer,
    pub(crate) horizons: Arc<Horizons>,
    pub(crate) service: Arc<dyn Service>,
}

pub(crate) struct Cluster {
    pub(crate) transport: Arc<LocalTransport>,
    pub(crate) introduced: Arc<Mutex<Vec<NodeId>>>,
    nodes: Vec<Running>,
    options: ControlOptions,
    behind: Behind,
}

impl Cluster {
    /// The nodes of the first layout, which all know it.
    pub(crate) fn start(first: &Layout, options: ControlOptions, behind: Behind) -> Self {
        let mut cluster = Self {
            transport: LocalTransport::new(),
            introduced: Arc::default(),
            nodes: Vec::new(),
            options,
            behind,
        };
        for number in 1..=u16::try_from(first.nodes.len()).unwrap() {
            let node = cluster.open(number, tempfile::tempdir().unwrap());
            node.layouts.adopt(first.clone()).unwrap();
            cluster.nodes.push(node);
        }
        cluster
    }

    fn open(&self, number: u16, folder: TempDir) -> Running {
        let environment = Environment::os();
        let transport = Arc::clone(&self.transport) as Arc<dyn Transport>;
        let layouts = LayoutStore::open(folder.path(), ClusterId::from_u128(7)).unwrap();
        let layouts = Arc::new(layouts);
        let acceptor = ControlAcceptor::open(folder.path(), id(number), Arc::clone(&layouts));
        let acceptor = Arc::new(acceptor.unwrap());
        let introduced = Arc::clone(&self.introduced);
        let plane = ControlPlane::new(
            Arc::clone(&layouts),
            vec![Arc::clone(&acceptor)],
            Arc::clone(&transport),
            Arc::new(move |node, _| introduced.lock().push(node)),
            environment.clone(),
            self.options,
        );
        let horizons = Arc::new(Horizons::open(folder.path()).unwrap());
        let claims = Claims::new(
            id(number),
            plane.clone(),
            Arc::clone(&layouts),
            Arc::clone(&transport),
            Arc::clone(&horizons),
        );
        let door = ControlDoor {
            acceptor: Arc::clone(&acceptor),
            layouts: Arc::clone(&layouts),
            plane: plane.clone(),
            changer: Arc::new(|_| {
                let why = "this node cannot change the layout".to_owned();
                Box::pin(async { Err(ControlError::Refused(why)) })
            }),
            claims,
            recovery: Arc::new(RecoveryStore::open(folder.path(), Arc::clone(&layouts)).unwrap()),
        };
        let service = ControlService::new((self.behind)(number), None).with_control(door);
        let service: Arc<dyn Service> = Arc::new(service);
        self.transport.insert(id(number), Arc::clone(&service));
        let recoverer = Recoverer {
            layouts: Arc::clone(&layouts),
            plane: plane.clone(),
            transport,
            environment,
        };
        Running {
            folder,
            layouts,
            acceptor,
            plane,
            recoverer,
            horizons,
            service,
        }
    }

    pub(crate) fn at(&self, number: u16) -> &Running {
        &self.nodes[usize::from(number) - 1]
    }

    pub(crate) fn plane(&self, number: u16) -> &ControlPlane {
        &self.at(number).plane
    }

    pub(crate) fn silence(&self, numbers: &[u16]) {
        for number in numbers {
            self.transport.remove(id(*number));
        }
    }

    pub(crate) fn wake(&self, number: u16) {
        let service = Arc::clone(&self.at(number).service);
        self.transport.insert(id(number), service);
    }

    /// The node begins anew with what its folder holds.
    pub(crate) fn restart(&mut self, number: u16) {
        let at = usize::from(number) - 1;
        let folder = self.nodes.remove(at).folder;
        let node = self.open(number, folder);
        self.nodes.insert(at, node);
    }
}
