//! The demo's VMs. Each is a ZooKeeper session with the registrations of one Dubbo application.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use zk_client::{Opening, Options, Permit, RequestError, Session, attach};
use zk_wire::acl::Acl;
use zk_wire::codes::{CreateMode, ErrorCode};

use crate::dev::dubbo::{consumer_path, directories, provider_path};

/// An application on VMs.
pub(super) struct Application {
    name: &'static str,
    hosts: &'static [&'static str],
    provides: &'static [&'static str],
    calls: &'static [&'static str],
}

pub(super) const BILLING_INTERFACE: &str = "com.acme.BillingService";
pub(super) const SHIPPING_INTERFACE: &str = "com.acme.ShippingService";
const STOCK: &str = "com.acme.StockService";
const LEDGER: &str = "com.acme.LedgerService";

/// The application that moves.
pub(super) const BILLING: Application = Application {
    name: "billing",
    hosts: &["10.0.1.11", "10.0.1.12"],
    provides: &[BILLING_INTERFACE],
    calls: &[LEDGER],
};

/// The applications whose VMs stay.
pub(super) const OTHERS: [Application; 4] = [
    Application {
        name: "shipping",
        hosts: &["10.0.6.11", "10.0.6.12"],
        provides: &[SHIPPING_INTERFACE],
        calls: &[],
    },
    Application { name: "ledger", hosts: &["10.0.2.11", "10.0.2.12"], provides: &[LEDGER], calls: &[] },
    Application {
        name: "inventory",
        hosts: &["10.0.3.11", "10.0.3.12", "10.0.3.13"],
        provides: &[STOCK],
        calls: &[LEDGER],
    },
    Application {
        name: "storefront",
        hosts: &["10.0.4.11"],
        provides: &[],
        calls: &[BILLING_INTERFACE, SHIPPING_INTERFACE, STOCK, "com.acme.OrderService"],
    },
];

impl Application {
    /// Registers each host. Closing its session stops it.
    pub(super) async fn start(&self, zookeeper: SocketAddr) -> anyhow::Result<Vec<Session>> {
        let mut sessions = Vec::new();
        for host in self.hosts {
            let opening = Opening::New { timeout: Duration::from_secs(40) };
            let stream = TcpStream::connect(zookeeper).await?;
            let (session, _) = attach(stream, Permit::grant(), opening, Options::default()).await?;
            create(&session, "/dubbo", CreateMode::Persistent).await?;
            for interface in self.provides.iter().chain(self.calls) {
                for directory in directories(interface) {
                    create(&session, &directory, CreateMode::Persistent).await?;
                }
            }
            for interface in self.provides {
                create(&session, &provider_path(self.name, host, interface), CreateMode::Ephemeral).await?;
            }
            for interface in self.calls {
                create(&session, &consumer_path(self.name, host, interface), CreateMode::Ephemeral).await?;
            }
            sessions.push(session);
        }
        Ok(sessions)
    }
}

async fn create(session: &Session, path: &str, mode: CreateMode) -> Result<(), RequestError> {
    match session.create(path, "", Acl::open(), mode).await {
        Err(RequestError::Refused(ErrorCode::NodeExists)) => Ok(()),
        created => created.map(drop),
    }
}
