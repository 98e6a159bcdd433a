//! What a VM has from its start script or by accident, and a pod needs from its manifest.

use super::*;

const XML: &str = "DUBBO_REGISTRIES_ORG_APACHE_DUBBO_CONFIG_REGISTRYCONFIG_ADDRESS";
const CONNECT: &str = "SPRING_CLOUD_ZOOKEEPER_CONNECTSTRING";

fn names(znodes: &[Znode], options: &ManifestOptions) -> Vec<String> {
    variables(znodes, options).into_keys().collect()
}

fn at(protocol: &str, host: &str, port: u16) -> Znode {
    znode("/dubbo", port, RegistrationKind::of_url(protocol, Some("3.3.6"))).at(host)
}

/// The variables that set ports, as `NAME=PORT`.
fn bound(znodes: &[Znode], options: &ManifestOptions) -> Vec<String> {
    let ports = variables(znodes, options).into_iter().filter(|(name, _)| name.ends_with("_TO_BIND"));
    ports.map(|(name, port)| format!("{name}={port}")).collect()
}

#[test]
fn dubbo_2_7_gets_the_address_for_spring_xml_too_but_not_as_an_option() {
    let all = variables(&[interface(Some("2.7.23"))], &defaults());
    assert_eq!(all["_JAVA_OPTIONS"], format!("-Ddubbo.registry.address={}", all[XML]));
    let named = ManifestOptions { registry: Some("main".to_owned()), ..defaults() };
    for (release, options) in [(Some("2.7.23"), named), (Some("3.3.6"), defaults()), (None, defaults())] {
        assert_eq!(names(&[interface(release)], &options), ["_JAVA_OPTIONS"]);
    }
}

#[test]
fn an_address_that_java_8_would_ignore_is_in_variables() {
    let padded = |bytes: usize| with_address(&format!("zookeeper://zk:2181?owner={}", "x".repeat(bytes)));
    let options = |bytes| variables(&[interface(Some("2.7.23"))], &padded(bytes)).remove("_JAVA_OPTIONS");
    let longest = (300..500).filter_map(options).map(|text| text.len()).max().unwrap();
    // Each byte is in both halves of the address.
    assert!(matches!(longest, 1_022 | 1_023), "{longest}");

    let long = padded(500);
    let of_2_7 = names(&[interface(Some("2.7.23"))], &long);
    assert_eq!(of_2_7, [XML, "DUBBO_REGISTRY_ADDRESS", "SPRING_APPLICATION_JSON"]);
    let of_3 = variables(&[interface(Some("3.3.6")), instance_of_dubbo_3()], &long);
    assert_eq!(Vec::from_iter(of_3.keys()), ["DUBBO_REGISTRY_ADDRESS", "_JAVA_OPTIONS"]);
    assert_eq!(of_3["_JAVA_OPTIONS"], "-Ddubbo.provider.parameters.service-name-mapping=true");
    for release in [None, Some("2.7.2")] {
        assert!(matches!(write(&[interface(release)], &long), Err(Obstacle::Address(_))));
    }
}

#[test]
fn a_dubbo_pod_listens_on_the_port_of_its_probe() {
    let chosen = |port| ManifestOptions { port: Some(port), ..defaults() };
    let one = "10.0.0.1";
    let two = "10.0.0.2";
    let other_interface = Znode { directory: path("/admin"), ..at("dubbo", one, 20882) };
    for (znodes, options, probed, expected) in [
        (vec![at("dubbo", one, 20880), at("tri", one, 50052)], defaults(), 20880, None),
        (vec![at("tri", one, 50051)], defaults(), 50051, None),
        (vec![at("dubbo", one, 20881)], defaults(), 20881, Some("DUBBO")),
        (vec![at("tri", one, 50052), at("tri", two, 50053)], defaults(), 50052, Some("TRI")),
        (vec![at("dubbo", one, 20881)], chosen(20880), 20880, Some("DUBBO")),
        (vec![at("dubbo", one, 20880)], chosen(9000), 9000, Some("DUBBO")),
        (vec![at("dubbo", one, 20881), at("dubbo", one, 20882)], defaults(), 20881, Some("DUBBO")),
        (vec![at("dubbo", one, 20881), other_interface], defaults(), 20881, None),
    ] {
        let (_, pod) = objects(&write(&znodes, &options).unwrap());
        assert_eq!(pod["spec"]["containers"][0]["readinessProbe"]["tcpSocket"]["port"], probed);
        let expected = expected.map(|protocol| format!("{protocol}_DUBBO_PORT_TO_BIND={probed}"));
        assert_eq!(bound(&znodes, &options), Vec::from_iter(expected));
    }
}

#[test]
fn the_metadata_service_is_at_a_host_port() {
    let options = ManifestOptions { has_host_ports: true, ..defaults() };
    let serving = |port: &str, protocol: &str| {
        let service = json!({"release": "3.3.6", "port": port, "protocol": protocol}).to_string();
        let endpoints = r#"[{"port":20880,"protocol":"dubbo"}]"#;
        [instance(json!({"dubbo.metadata-service.url-params": service, "dubbo.endpoints": endpoints}))]
    };
    for (znodes, host_ports, variable) in [
        (serving("20880", "dubbo"), vec![20880], None),
        (serving("20885", "dubbo"), vec![20880], Some("DUBBO_DUBBO_PORT_TO_BIND=20880")),
        (serving("50053", "tri"), vec![20880, 50053], Some("TRI_DUBBO_PORT_TO_BIND=50053")),
    ] {
        let (_, pod) = objects(&write(&znodes, &options).unwrap());
        let ports = pod["spec"]["containers"][0]["ports"].as_array().unwrap();
        assert_eq!(Vec::from_iter(ports.iter().map(|port| port["hostPort"].as_u64().unwrap())), host_ports);
        assert_eq!(bound(&znodes, &options), Vec::from_iter(variable));
        assert!(bound(&znodes, &defaults()).is_empty());
    }
}

#[test]
fn a_spring_pod_gets_the_connect_string_unless_that_is_a_loopback_address() {
    let znodes = [spring(json!({}), json!({}))];
    let read_at = |connect: &str| ManifestOptions { connect: connect.to_owned(), ..defaults() };
    for (options, expected) in [
        (read_at("a:1,b:2/eu"), Some("a:1,b:2/eu")),
        (with_address("c:3/us"), Some("c:3/us")),
        (with_address("zookeeper://team:password@c:3?backup=d:4&timeout=5"), Some("c:3,d:4")),
        (read_at("127.0.0.1:2181"), None),
    ] {
        assert_eq!(variables(&znodes, &options).get(CONNECT).map(String::as_str), expected);
        assert_eq!(write(&znodes, &options).unwrap().notes[0] == Note::Loopback, expected.is_none());
    }
}

#[test]
fn a_spring_pod_listens_on_the_ports_of_its_service_and_its_probe() {
    let server_port = |further| variables(&[spring(json!({}), further)], &defaults()).remove("SERVER_PORT");
    assert_eq!(server_port(json!({})), None);
    assert_eq!(server_port(json!({"port": 41234})).unwrap(), "41234");
    assert_eq!(server_port(json!({"port": 8081, "sslPort": 8443})), None);

    let metadata = json!({"management.port": "9090", "management.context-path": "/manage"});
    let znodes = [spring(metadata, json!({"uriSpec": template("{scheme}://{address}:{port}/shop")}))];
    let (_, pod) = objects(&write(&znodes, &defaults()).unwrap());
    let probe = json!({"path": "/manage/health/readiness", "port": 9090});
    assert_eq!(pod["spec"]["containers"][0]["readinessProbe"]["httpGet"], probe);
    assert_eq!(variables(&znodes, &defaults())["MANAGEMENT_SERVER_PORT"], "9090");
    let page = format!("{:?}", write(&znodes, &ManifestOptions { shows_metadata: false, ..defaults() }));
    assert!(!page.contains("9090") && !page.contains("/manage"), "{page}");
}

#[test]
fn spring_pods_get_the_metadata_that_all_instances_have() {
    let common = json!({"version": "1.0.0.1", "database": "10.0.0.9:3306"});
    let with = |host: &str, mut own: Value| {
        own.as_object_mut().unwrap().extend(common.as_object().unwrap().clone());
        spring(own, json!({})).at(host)
    };
    let znodes = [with("vm1", json!({"zone": "a", "canary": "true"})), with("vm2", json!({"zone": "b"}))];
    let manifest = write(&znodes, &defaults()).unwrap();
    let annotation = objects(&manifest).1["metadata"]["annotations"]["zoobridge.io/spring-metadata"].take();
    assert_eq!(serde_json::from_str::<Value>(annotation.as_str().unwrap()).unwrap(), common);
    let expected =
        [Note::MetadataDiffers("canary, zone".to_owned()), Note::AddressInMetadata("database".to_owned())];
    assert_eq!(manifest.notes[..2], expected);
}
