//! The paths that releases 0.1 and 0.2 exported. The lists are explicit, so that a new item of an internal crate is not
//! exported by accident. Never add a name.
#![allow(missing_docs)] // Hidden from the documentation.

pub mod admin {
    pub use admin_server::{AdminError, AdminServer};
}

pub mod api_error {
    pub use zoobridge_io::kubernetes::api_error::{said, with_causes};
}

pub mod apply {
    pub use zoobridge_controllers::publish::{
        Bridge, BridgeError, DryRun as Rehearsal, DryRunResult as Rehearsed, HistoryEntry, HistoryWrite,
        Instruments, Lag, Object, Overview, Publication, Published, Registered, Status, Verb, Write,
    };
}

pub mod bindings {
    pub use zoobridge_controllers::bindings::{
        Binder, BindingPanicked, History, HistoryError, Recorded, Sides, Unreadable,
    };

    pub mod plan {
        pub use zoobridge_core::bindings::{
            Agreed, Binding, BindingPlan as Plan, BindingReason as Reason, Change, Digest, Form, Hasher,
            KeyOutcome as Fate, Lost, MAX_VALUE, Object, ObjectWrite, ROOT, RefusedWrites as Refusals,
            Revision, Side, Subject, Terms, Wins, Written, Znode, ZnodeWrite, Znodes, is_for_everybody,
            new_znode, plan, values,
        };
    }
}

pub mod ensembles {
    pub use crate::supervisor::{Directions, Ensembles, MonitoredBridges, Overview};
}

pub mod eye {
    pub use registry_reader::{
        Bounds, Change, Directory, Fault, FaultKind, Instance, Judge, ReadError, Reader, Subject, Witness,
    };

    pub mod judge {
        pub use registry_reader::judge::{Bounds, Change, Fault, FaultKind, Judge};
    }

    pub mod reader {
        pub use registry_reader::reader::{Directory, Instance, ReadError, Reader};
    }

    pub mod timeline {
        pub use registry_reader::timeline::Timeline;
    }

    pub mod witness {
        pub use registry_reader::witness::{Subject, Witness};
    }
}

pub mod format {
    pub use zoobridge_core::format::{
        BadAnnotation, BadValue, Drain, DubboError, Format, FormatRequest as Asking, GroupFormat,
        HARMLESS_DUBBO_PARAMETERS, Instance, Leaf, MAX_NAME_BYTES, MAX_RECORD_BYTES, NameClaim as Claim,
        NoIpv6, Overrides, Registered, Target, Unreadable,
    };
}

pub mod lease {
    pub use zoobridge_io::kubernetes::lease::{Claim, Election, Elector, Leadership, Move, Timing};
}

pub mod local {
    pub use crate::dev::local::{Local, MonitoredLocal, RunningBridge, client_of};
}

pub mod metrics {
    pub use crate::telemetry::{MonitoredServer, process};
    pub use zoobridge_io::metrics::{CounterBy, GaugeBy, Label, counter, gauge, histogram, register};

    pub mod catalogue {
        pub use zoobridge_io::metrics::catalogue::{CATALOGUE, Kind, Row, row};
    }
}

pub mod model {
    pub use zoobridge_core::model::{
        ANNOTATION_PREFIX, AddressKind, ChosenPort, Cidr, CidrError, Conditions, Endpoint, Endpoints,
        EnsembleName, EnsembleNameError, Families, Family, FamilyPolicy, Fingerprint, GATE, GatedPod, Hints,
        Host, HostError, HostName, Ignored, Kind, Known, Lease, MAX_LABEL, MemberSource, Members, Node,
        Nodes, Origin, Placement, PodId, Point, PortChoice, Protocol, Readiness, ReadyError,
        RequiredContent as Holds, Said, Selection, Service, ServiceKey, ServicePort, ServiceType,
        SharedZnode as Companion, Slice, SliceEndpoint, SlicePort, Texts, Topology, ViewName, Writer,
        ZnodePath, is_blank, is_label, is_label_value, is_qualified_name, is_subdomain, nearest, ready_hosts,
        trimmed,
    };

    pub mod address {
        pub use zoobridge_core::model::address::AddressKind;
    }

    pub mod cidr {
        pub use zoobridge_core::model::cidr::{Cidr, CidrError};
    }

    pub mod companion {
        pub use zoobridge_core::model::shared_znode::{
            RequiredContent as Holds, SharedZnode as Companion, without,
        };
    }

    pub mod endpoint {
        pub use zoobridge_core::model::endpoint::{Endpoint, Protocol};
    }

    pub mod ensemble {
        pub use zoobridge_core::model::ensemble::{EnsembleName, EnsembleNameError};
    }

    pub mod family {
        pub use zoobridge_core::model::family::{Families, FamilyPolicy};
    }

    pub mod host {
        pub use zoobridge_core::model::host::{Host, HostError, HostName};
    }

    pub mod label {
        pub use zoobridge_core::model::label::{
            MAX_LABEL, is_label, is_label_value, is_qualified_name, is_subdomain,
        };
    }

    pub mod member {
        pub use zoobridge_core::model::member::{Lease, MemberSource, Members};
    }

    pub mod node {
        pub use zoobridge_core::model::node::{Node, Nodes};
    }

    pub mod origin {
        pub use zoobridge_core::model::origin::{Kind, Origin};
    }

    pub mod placement {
        pub use zoobridge_core::model::placement::{Hints, Placement, Topology};
    }

    pub mod pod {
        pub use zoobridge_core::model::pod::{GATE, GatedPod, PodId};
    }

    pub mod port {
        pub use zoobridge_core::model::port::{ChosenPort, PortChoice};
    }

    pub mod ready {
        pub use zoobridge_core::model::ready::{Endpoints, Ignored, Readiness, Selection, ready_hosts};
    }

    pub mod ready_error {
        pub use zoobridge_core::model::ready_error::ReadyError;
    }

    pub mod service {
        pub use zoobridge_core::model::service::{
            ANNOTATION_PREFIX, Point, Service, ServiceKey, ServicePort, ServiceType, Texts,
        };
    }

    pub mod slice {
        pub use zoobridge_core::model::slice::{Conditions, Family, Slice, SliceEndpoint, SlicePort, Writer};
    }

    pub mod text {
        pub use zoobridge_core::model::text::{is_blank, nearest, trimmed};
    }

    pub mod view {
        pub use zoobridge_core::model::view::{Said, ViewName};
    }

    pub mod znode {
        pub use zoobridge_core::model::znode::{Fingerprint, ZnodePath};
    }
}

pub mod observe {
    pub use zoobridge_io::kubernetes::{
        Extra, LeaseObject, NodeObject, Observation, PodObject, Relisting, ServiceObject, SliceObject, Store,
        WatchMetrics, Watched,
    };

    pub mod decode {
        pub use zoobridge_io::kubernetes::decode::{
            Malformed, lease, node, node_name, pod, service, service_key, slice, slice_name,
        };
    }

    pub mod field {
        pub use zoobridge_io::kubernetes::field::Field;
    }

    pub mod objects {
        pub use zoobridge_io::kubernetes::objects::{
            ConditionObject, ConditionsObject, EndpointObject, GateObject, HintsObject, IngressObject,
            LeaseObject, LeaseSpec, LoadBalancerObject, Metadata, NamedObject, NodeAddressObject, NodeObject,
            NodeSpec, NodeStatus, PodObject, PodSpec, PodStatus, PortObject, PortStatusObject, ServiceObject,
            ServicePortObject, ServiceSpec, ServiceStatus, SliceObject, TaintObject, TargetObject,
        };
    }

    pub mod store {
        pub use zoobridge_io::kubernetes::store::{Extra, Observation, Relisting, Store};
    }

    pub mod watch {
        pub use zoobridge_io::kubernetes::watch::{WATCH_SECONDS, observations};
    }
}

pub mod plan {
    pub use zoobridge_core::groups::{Group, Groups, GroupsContext as GroupsGiven, Signs, causes_of_members};
    pub use zoobridge_core::publish::{
        Because, Cause, Changes, Desired, DirectoryState as Beside, Draining, Drains,
        EndpointOutcome as Fate, Evidence, Explained, FilledAs, FirstReady, Held, InvalidOption as BadWish,
        InvalidRuleAnnotation as RuleMistake, Kept, MAX_VIEWS as MOST_VIEWS, Op, Others,
        PlanContext as Given, Publication, PublishOptions as Wishes, Reason, Refusal, Refused,
        Requested as Asked, Roots, Step, Steps, WarmUp, WhyNot, annotations, causes, desired, diff, explain,
        publications, steps,
    };
    pub use zoobridge_core::rules::{
        BindingGrant, Completed, Direction, Grant, Mode, NamePattern, Pattern, PatternError, Policy,
        PublicationKey as Viewed, Rule, Rules, Template, TemplateError,
    };
}

pub mod removal {
    pub use zoobridge_controllers::uninstall::{
        LeftoverReason as Kept, Leftovers, RemovalError, Remover, What,
    };
}

pub mod reverse {
    pub use zoobridge_controllers::import::{
        DryRunError as RehearsalError, ImportDryRun as ImportRehearsal, ImportError, ImportInstruments,
        ImportOwner, ImportStatus, ImportWrite, Imported, ImportedError, Importer, Importing,
        PlannedImport as RehearsedImport,
    };

    pub mod plan {
        pub use zoobridge_core::import::{
            AdmittedInstance as Instance, Backend, Backends, CandidateLeaf as Leaf, Claim, Claims, Denied,
            Directory, Finding, Import, ImportContext as Around, ImportPlan as Plan, ImportReason as Reason,
            ImportRefusal as Refused, Inadmissible, NameTemplate, NameTemplateError, ObjectChange as Change,
            ObservedEndpoints as EndpointsThere, ObservedService as ServiceThere,
            ObservedSlice as SliceThere, OurService, Pace, Place, PortError, PortRange, Ports, Registry,
            ResolvedNames as Resolved, SLICE_ENDPOINTS, ServicePorts, ServiceWanted, SliceMembers as Members,
            SliceWanted, Source, State, Version, ZnodeKind as Znode, pack, plan, service_name, slice_name,
        };
    }
}

pub mod session {
    pub use zoobridge_controllers::uninstall::{
        LeftoverReason as Kept, Leftovers, RemovalError, Remover, What,
    };
    pub use zoobridge_io::zookeeper::{
        AclTemplates, Acls, CredentialError, CredentialStore, DirtyZnode as Suspect, Ensemble, Ensured,
        ForeignZnode as Stranger, IdentityError, IdentityFiles, Inherited, Note, OverBudget, Own, Owned,
        PlaceError, Pool, PoolConfig, PoolEnd, PoolError, PoolEvent, PoolStart, ReadResult as Look,
        ServiceHash, SessionLoad, SessionMetrics, Sessions, Stage, Started, TlsFiles, Tree, WriteError,
        Znode,
    };
}
