//! The znodes with which a Dubbo application registers itself, for the demo and a benchmark.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters that Java's `URLEncoder` escapes.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_').remove(b'*');

pub(super) fn provider_path(application: &str, host: &str, interface: &str) -> String {
    let location = format!("dubbo://{host}:20880");
    path(
        "providers",
        &location,
        application,
        interface,
        "anyhost=true&deprecated=false&dynamic=true&generic=false&side=provider",
    )
}

pub(super) fn consumer_path(application: &str, host: &str, interface: &str) -> String {
    let location = format!("consumer://{host}");
    path(
        "consumers",
        &location,
        application,
        interface,
        "category=consumers&check=false&side=consumer&sticky=false",
    )
}

/// The directories of an interface, parents first.
pub(super) fn directories(interface: &str) -> [String; 5] {
    ["", "/providers", "/consumers", "/configurators", "/routers"]
        .map(|child| format!("/dubbo/{interface}{child}"))
}

fn path(category: &str, location: &str, application: &str, interface: &str, parameters: &str) -> String {
    let url = format!(
        "{location}/{interface}?application={application}&dubbo=2.0.2&interface={interface}&metadata-type=remote&\
         methods=create,delete,find,get,list,update&pid=4711&release=2.7.23&{parameters}&timeout=3000&\
         timestamp=1700000000000&version=1.0.0"
    );
    format!("/dubbo/{interface}/{category}/{}", utf8_percent_encode(&url, ESCAPED))
}
