mod rollout;
mod settings;
mod two_frameworks;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use zoobridge_model::Host;

use super::*;

const SPRING: &str = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance";
const DUBBO3: &str = "org.apache.dubbo.registry.zookeeper.ZookeeperInstance";
const USUAL: &str = "accepts=dubbo,tri,rest,grpc,hessian,http";

/// A znode of a provider.
struct Znode {
    root: &'static str,
    directory: ZnodePath,
    host: Host,
    port: u16,
    is_persistent: bool,
    kind: RegistrationKind,
}

impl Znode {
    fn at(self, host: &str) -> Znode {
        Znode { host: Host::parse(host).unwrap(), ..self }
    }

    fn below(self, root: &'static str) -> Znode {
        Znode { root, ..self }
    }
}

fn znode(root: &'static str, port: u16, kind: RegistrationKind) -> Znode {
    Znode {
        root,
        directory: path("/orders"),
        host: Host::parse("10.0.0.1").unwrap(),
        port,
        is_persistent: false,
        kind,
    }
}

fn interface(release: Option<&str>) -> Znode {
    znode("/dubbo", 20880, RegistrationKind::of_url("dubbo", release))
}

fn instance(metadata: Value) -> Znode {
    let data =
        json!({"address": "10.0.0.1", "port": 20880, "payload": {"@class": DUBBO3, "metadata": metadata}});
    let kind = RegistrationKind::of_instance(Format::Dubbo3, "orders", "id", data.to_string().as_bytes());
    znode("/services", 20880, kind)
}

fn instance_of_dubbo_3() -> Znode {
    instance(json!({"dubbo.metadata.revision": "1"}))
}

fn spring(metadata: Value, further: Value) -> Znode {
    let mut data =
        json!({"address": "10.0.0.1", "port": 8080, "payload": {"@class": SPRING, "metadata": metadata}});
    data.as_object_mut().unwrap().extend(further.as_object().cloned().unwrap_or_default());
    let kind = RegistrationKind::of_instance(Format::Curator, "orders", "id", data.to_string().as_bytes());
    znode("/services", 8080, kind)
}

fn template(text: &str) -> Value {
    json!({"parts": [{"value": text, "variable": false}]})
}

fn path(text: &str) -> ZnodePath {
    ZnodePath::new(text).unwrap()
}

fn defaults() -> ManifestOptions {
    let roots = Roots(Format::BUILT_IN.map(|format| (format, path(format.default_root()))).into());
    ManifestOptions {
        connect: "zk:2181".to_owned(),
        roots,
        shows_metadata: true,
        ..ManifestOptions::default()
    }
}

fn with_address(address: &str) -> ManifestOptions {
    ManifestOptions { address: Some(address.to_owned()), ..defaults() }
}

fn application<'a>(name: &'a str, znodes: &'a [Znode]) -> Application<'a> {
    let registrations = znodes.iter().map(|znode| Registration {
        root: path(znode.root),
        directory: &znode.directory,
        host: &znode.host,
        port: znode.port,
        is_persistent: znode.is_persistent,
        kind: &znode.kind,
    });
    Application { name, registrations: registrations.collect(), names_protocols: false }
}

fn write_with(
    znodes: &[Znode],
    unreadable: &[&ZnodePath],
    options: &ManifestOptions,
) -> Result<Manifest, Obstacle> {
    let surroundings = Surroundings { unreadable: unreadable.to_vec(), ..Surroundings::default() };
    manifest(&application("orders", znodes), &surroundings, options)
}

fn write(znodes: &[Znode], options: &ManifestOptions) -> Result<Manifest, Obstacle> {
    write_with(znodes, &[], options)
}

/// The Service, and the pod template.
fn objects(manifest: &Manifest) -> (Value, Value) {
    let (service, deployment) = manifest.objects.split_once("\n---\n").unwrap();
    let mut deployment: Value = serde_saphyr::from_str(deployment).unwrap();
    (serde_saphyr::from_str(service).unwrap(), deployment["spec"]["template"].take())
}

/// The variables of the pod that have a value.
fn variables(znodes: &[Znode], options: &ManifestOptions) -> BTreeMap<String, String> {
    let (_, pod) = objects(&write(znodes, options).unwrap());
    let entry = |one: &Value| Some((one["name"].as_str()?.to_owned(), one["value"].as_str()?.to_owned()));
    pod["spec"]["containers"][0]["env"].as_array().unwrap().iter().filter_map(entry).collect()
}

/// The formats of the Service, and the last variable of the pod.
fn formats_and_address(znodes: &[Znode], options: &ManifestOptions) -> (String, String) {
    let (service, pod) = objects(&write(znodes, options).unwrap());
    let is_requested =
        |format: &&str| service["metadata"]["annotations"][format!("zoobridge.io/{format}")] == "";
    let formats = Vec::from_iter(["dubbo", "dubbo3"].into_iter().filter(is_requested));
    let variable = pod["spec"]["containers"][0]["env"].as_array().unwrap().last().unwrap();
    (formats.join(" "), variable["value"].as_str().unwrap().to_owned())
}

#[test]
fn the_oldest_provider_decides_the_address_and_any_instance_the_formats() {
    let old = "-Ddubbo.registry.address=zookeeper://zk:2181?register=false&subscribe=true|zookeeper://zk:2181?\
               group=staging/dubbo&register=true&subscribe=false&register-mode=interface&registry-type=interface";
    let new = |mode: &str| {
        let option =
            if mode == "all" { "-Ddubbo.provider.parameters.service-name-mapping=true " } else { "" };
        format!(
            "{option}-Ddubbo.registry.address=zookeeper://zk:2181?accepts=consumer&register-mode=interface&subscribe=true|\
             zookeeper://zk:2181?group=staging/dubbo&{USUAL}&subscribe=false&register-mode={mode}&registry-type=interface"
        )
    };
    let other = |release: &str| interface(Some(release)).at("10.0.0.2");
    let stopped = Znode { is_persistent: true, ..other("2.7.1") };
    let own_metadata = json!({"dubbo.metadata-service.url-params": r#"{"release":"3.3.6"}"#});
    for (znodes, formats, address) in [
        (vec![interface(None)], "dubbo", old.to_owned()),
        (vec![interface(Some("2.7.4.1")), other("2.7.23")], "dubbo", old.to_owned()),
        (vec![interface(Some("2.7.5")), stopped], "dubbo", new("interface")),
        (vec![interface(Some("3.3.6"))], "dubbo", new("interface")),
        (vec![interface(Some("3.1.10")), instance_of_dubbo_3()], "dubbo dubbo3", new("interface")),
        (vec![interface(Some("3.1.11")), instance_of_dubbo_3()], "dubbo dubbo3", new("all")),
        (
            vec![interface(Some("3.3.0-beta.1")), instance_of_dubbo_3(), other("2.7.8")],
            "dubbo dubbo3",
            new("interface"),
        ),
        (
            vec![Znode { is_persistent: true, ..interface(Some("3.3.6")) }, instance_of_dubbo_3()],
            "dubbo dubbo3",
            new("all"),
        ),
        (vec![instance(own_metadata)], "dubbo3", new("all")),
        (vec![instance_of_dubbo_3()], "dubbo3", new("interface")),
        // Dubbo is packed into the application's jar, and names the version of that.
        (vec![interface(Some("1.4.0")), instance_of_dubbo_3()], "dubbo dubbo3", new("interface")),
        (vec![interface(Some("5.0.0"))], "dubbo", old.to_owned()),
    ] {
        assert_eq!(formats_and_address(&znodes, &defaults()), (formats.to_owned(), address));
    }
}

#[test]
fn the_address_keeps_servers_parameters_and_protocols_and_its_group_stays_in_the_first_half() {
    let mut options = ManifestOptions {
        registry: Some("main".to_owned()),
        ..with_address("zookeeper://a:1?backup=b:2,c:3&register-mode=all&timeout=5")
    };
    options.roots.0.insert(Format::Dubbo, path("/prod"));
    let znodes = [znode("/prod", 1099, RegistrationKind::of_url("rmi", Some("2.7.23")))];
    let expected = format!(
        "-Ddubbo.registries.main.address=zookeeper://a:1?group=prod&backup=b:2,c:3&timeout=5&accepts=consumer&\
         register-mode=interface&subscribe=true|zookeeper://a:1?group=staging/dubbo&backup=b:2,c:3&timeout=5&{USUAL},rmi&\
         subscribe=false&register-mode=interface&registry-type=interface"
    );
    assert_eq!(formats_and_address(&znodes, &options).1, expected);

    let options = ManifestOptions { connect: "a:1,b:2/eu".to_owned(), ..defaults() };
    let (_, address) = formats_and_address(&[interface(None)], &options);
    assert!(
        address.contains("a:1?group=eu/dubbo&backup=b:2&") && address.contains("?group=eu/staging/dubbo&")
    );
}

#[test]
fn no_password_is_printed() {
    for (address, is_printed) in [
        ("zookeeper://user:HIDDEN@a:1", true),
        ("zookeeper://user:x@HIDDEN@a:1?timeout=1", true),
        ("zookeeper://a:1?username=user&password=x@HIDDEN", true),
        ("zookeeper://user:HIDDEN?x=HIDDEN@a:1", false),
        ("zookeeper://user:HIDDEN;x@a:1", false),
        ("zookeeper://a:1?secretKey=HIDDEN", false),
        ("zookeeper://a:1?digest=user:HIDDEN", false),
        ("zookeeper://a:1?timeout=1&amp;password=HIDDEN", true),
        ("user:HIDDEN@a:1", false),
    ] {
        let result = write(&[interface(Some("3.3.6"))], &with_address(address));
        assert!(
            !format!("{result:?}").contains("HIDDEN") && result.is_ok() == is_printed,
            "{address}: {result:?}"
        );
        let Ok(manifest) = result else { continue };
        let variables = objects(&manifest).1["spec"]["containers"][0]["env"].take();
        assert_eq!(variables[0]["valueFrom"]["secretKeyRef"]["key"], "zookeeper-password");
        assert_eq!(variables[1]["name"], "DUBBO_REGISTRY_ADDRESS");
        assert_eq!(variables[1]["value"].as_str().unwrap().matches("$(ZOOKEEPER_PASSWORD)").count(), 2);
    }
    let named = |id: &str| ManifestOptions {
        registry: Some(id.to_owned()),
        ..with_address("zookeeper://user:HIDDEN@a:1")
    };
    let of_named = variables(&[interface(Some("3.3.6"))], &named("main"));
    assert_eq!(Vec::from_iter(of_named.keys()), ["DUBBO_REGISTRIES_MAIN_ADDRESS"]);
    assert!(!format!("{of_named:?}").contains("HIDDEN"));
    for (release, id) in [("3.3.6", "zk-main"), ("2.7.2", "main")] {
        assert!(matches!(write(&[interface(Some(release))], &named(id)), Err(Obstacle::Address(_))));
    }
    for address in ["zookeeper://user:HIDDEN@a:1", "zookeeper://user:HIDDEN?x=HIDDEN@a:1", "user:HIDDEN@a:1"]
    {
        let result = write(&[spring(json!({}), json!({}))], &with_address(address));
        assert!(!format!("{result:?}").contains("HIDDEN"), "{result:?}");
    }
    let with_key = json!({"uriSpec": template("https://{address}/shop?sig=HIDDEN")});
    assert_eq!(write(&[spring(json!({}), with_key)], &defaults()).unwrap_err(), Obstacle::CredentialInUri);
    let metadata = json!({
        "user.password": "HIDDEN", "API_KEY": "HIDDEN", "user.pass": "HIDDEN", "db": "mysql://a:HIDDEN@b", "zone": "west",
        "json": r#"{"db":{"password":"HIDDEN"}}"#, "options": "-Duser=a -Dpassword=HIDDEN", "header": "Bearer HIDDEN",
        "db2": "jdbc:db2://h:1/d:password=HIDDEN;", "go": "root:HIDDEN@tcp(db:3306)/x",
        "ssl.key-passphrase": "HIDDEN", "user.psw": "HIDDEN", "jwt": "HIDDEN", "encrypt.key": "HIDDEN", "appKey": "HIDDEN",
        "auth.basic": "HIDDEN", "author": "shop", "routing-key": "a",
    });
    let znodes = [spring(metadata, json!({}))];
    let shown = write(&znodes, &defaults()).unwrap();
    assert_eq!(
        objects(&shown).1["metadata"]["annotations"]["zoobridge.io/spring-metadata"],
        r#"{"author":"shop","routing-key":"a","zone":"west"}"#
    );
    assert!(
        !format!("{shown:?}").contains("HIDDEN") && shown.notes.contains(&Note::Credential("db".to_owned()))
    );
    let hidden =
        format!("{:?}", write(&znodes, &ManifestOptions { shows_metadata: false, ..defaults() }).unwrap());
    assert!(hidden.contains("zone") && !hidden.contains("west") && !hidden.contains("HIDDEN"), "{hidden}");
}

#[test]
fn a_login_in_one_variable_is_not_in_the_options_of_the_jvm() {
    let manifest = write(&[interface(Some("3.3.6"))], &with_address("zookeeper://$(LOGIN)@a:1")).unwrap();
    let variables = objects(&manifest).1["spec"]["containers"][0]["env"].take();
    assert_eq!((&variables[0]["name"], &variables[1]), (&json!("DUBBO_REGISTRY_ADDRESS"), &Value::Null));
    assert_eq!(variables[0]["value"].as_str().unwrap().matches("zookeeper://$(LOGIN)@a:1").count(), 2);
}

#[test]
fn a_page_shows_a_uri_template_only_if_it_has_no_text_of_its_own() {
    let page = ManifestOptions { shows_metadata: false, ..defaults() };
    for (text, shown) in [
        ("https://gateway.example/hooks/HIDDEN", "{VALUE"),
        ("{scheme}://{address}:{port}/HIDDEN", "{VALUE"),
        ("https://{address}:{ssl-port}/", "https://{address}:{ssl-port}/"),
    ] {
        let manifest = write(&[spring(json!({}), json!({"uriSpec": template(text)}))], &page).unwrap();
        assert_eq!(objects(&manifest).1["metadata"]["annotations"]["zoobridge.io/spring-uri-spec"], shown);
        assert!(!format!("{manifest:?}").contains("HIDDEN"), "{manifest:?}");
    }
}

#[test]
fn spring_keeps_its_secure_port_and_its_uri() {
    let further = json!({"sslPort": 8443, "uriSpec": template("{scheme}://{address}:{port}/shop/")});
    let (service, pod) =
        objects(&write(&[spring(json!({"instance_status": "UP"}), further)], &defaults()).unwrap());
    assert_eq!(
        service["spec"]["ports"],
        json!([{"name": "http", "port": 8080}, {"name": "https", "port": 8443}])
    );
    assert_eq!(service["metadata"]["annotations"]["zoobridge.io/spring-port"], "8080");
    let annotations = json!({
        "zoobridge.io/spring": "orders", "zoobridge.io/spring-ssl-port": "8443", "zoobridge.io/strict": "true",
        "zoobridge.io/spring-uri-spec": "{scheme}://{address}:{port}/shop/",
    });
    assert_eq!(pod["metadata"]["annotations"], annotations);
    let probe = json!({"path": "/shop/actuator/health/readiness", "port": 8080});
    assert_eq!(pod["spec"]["containers"][0]["readinessProbe"]["httpGet"], probe);

    let secure = |port: u16| spring(json!({}), json!({"port": port, "sslPort": port}));
    let znodes = [secure(8441), secure(8442)];
    assert_eq!(write(&znodes, &defaults()).unwrap_err(), Obstacle::Ports("8441, 8442".to_owned()));
    let (service, pod) =
        objects(&write(&znodes, &ManifestOptions { port: Some(443), ..defaults() }).unwrap());
    assert_eq!(service["spec"]["ports"], json!([{"port": 443}]));
    assert_eq!(pod["metadata"]["annotations"]["zoobridge.io/spring-ssl-port"], "443");
    assert_eq!(pod["spec"]["containers"][0]["readinessProbe"]["httpGet"]["scheme"], "HTTPS");
}

#[test]
fn registered_text_stays_text() {
    for text in
        ["no", "it's", "a: b # c", "x\n---\nkind: Pod", "\u{1b}[2J\u{9b}\u{feff}\u{2028}", "\\\" *a &b"]
    {
        let metadata = json!({text: text});
        let manifest = write(&[spring(metadata.clone(), json!({}))], &defaults()).unwrap();
        let annotation =
            objects(&manifest).1["metadata"]["annotations"]["zoobridge.io/spring-metadata"].take();
        assert_eq!(serde_json::from_str::<Value>(annotation.as_str().unwrap()).unwrap(), metadata);
        let values: Value = serde_saphyr::from_str(&manifest.values.unwrap()).unwrap();
        assert_eq!(values["zoobridge"]["spring"]["metadata"], metadata);
    }
    let injected = znode("/dubbo", 1, RegistrationKind::of_url("a -Dx=1", Some("3.3.6")));
    assert_eq!(write(&[injected], &defaults()).unwrap_err(), Obstacle::Protocol("a -Dx=1".to_owned()));
    assert_eq!(kubernetes_name("Order_Service.v2"), "order-service-v2");
    assert_ne!(kubernetes_name("订单-api"), kubernetes_name("库存-api"));
}

#[test]
fn a_move_that_cannot_work_has_no_manifest() {
    let other_root = |own: &str, served: &str| Obstacle::OtherRoot(own.to_owned(), served.to_owned());
    let current = || interface(Some("3.3.6"));
    let zone = |name: &str| spring(json!({"zone": name}), json!({}));
    let of_dubbo_2 = json!({
        "dubbo.metadata.revision": "1", "dubbo.metadata-service.url-params": r#"{"dubbo":{"release":"2.7.23"}}"#,
    });
    let login = json!({"uriSpec": template("https://a:b@{address}")});
    for (znodes, obstacle) in [
        (vec![], Obstacle::NotRegistered),
        (vec![interface(Some("dubbo-golang-3.0.0"))], Obstacle::Unsupported),
        (vec![current().below("/test")], other_root("/test", "/dubbo")),
        (vec![current(), instance_of_dubbo_3().below("/dubbo")], other_root("/dubbo", "/services")),
        (vec![zone("a").below("/shop/services")], other_root("/shop/services", "/services")),
        (vec![instance(of_dubbo_2)], Obstacle::Dubbo2Instances),
        (vec![instance(json!({}))], Obstacle::Dubbo2Instances),
        (vec![interface(Some("2.7.8")), instance_of_dubbo_3()], Obstacle::Dubbo2Instances),
        (
            vec![znode("/dubbo", 1, RegistrationKind::of_url("dubbo%3Ddubbo-provider-golang-1.3.0", None))],
            Obstacle::Unsupported,
        ),
        (
            vec![znode("/dubbo", 1, RegistrationKind::of_url("dubbo%26language%3Dnodejs", None))],
            Obstacle::Unsupported,
        ),
        (
            vec![zone("a"), spring(json!({}), json!({"sslPort": 1}))],
            Obstacle::InstancesDiffer("sslPort".to_owned()),
        ),
        (vec![zone("10.0.0.7:80").at("vm1")], Obstacle::OfOneInstance("metadata zone".to_owned())),
        (
            vec![zone("[fd00::7]:80").at("vm1"), zone("a").at("vm2")],
            Obstacle::OfOneInstance("metadata zone".to_owned()),
        ),
        (vec![spring(json!({"dubbo.metadata-service.urls": "[]"}), json!({}))], Obstacle::DubboSpringCloud),
        (vec![zone("10.0.0.1:80")], Obstacle::OfOneInstance("metadata zone".to_owned())),
        (vec![spring(json!({}), login)], Obstacle::CredentialInUri),
        (vec![zone("a"), current()], Obstacle::TwoFrameworks),
    ] {
        assert_eq!(write(&znodes, &defaults()).unwrap_err(), obstacle);
    }
    // Another environment has an application of the same name.
    let both = [current(), current().at("10.0.0.2").below("/test")];
    assert!(write(&both, &defaults()).unwrap().notes.contains(&Note::Elsewhere("/test".to_owned())));
    assert_eq!(
        write(&both, &with_address("zookeeper://a:1?group=test")).unwrap_err(),
        other_root("/test", "/dubbo")
    );

    let named = ManifestOptions { registry: Some("main".to_owned()), ..defaults() };
    assert_eq!(write(&[interface(None)], &named).unwrap_err(), Obstacle::Dubbo26Registry);
    for address in ["zookeeper://a:1|zookeeper://b:1", "zookeeper://a:1?accepts=tri", "zookeeper://${ZK:a}:1"]
    {
        assert!(
            matches!(write(&[current()], &with_address(address)), Err(Obstacle::Address(_))),
            "{address}"
        );
    }
}

#[test]
fn an_unreadable_directory_is_not_taken_for_an_empty_one() {
    let interfaces = || vec![interface(Some("3.3.6"))];
    for (znodes, hidden, is_printed) in [
        (vec![], "/services/stock", false),
        (interfaces(), "/services", false),
        (interfaces(), "/services/orders", false),
        (vec![instance_of_dubbo_3()], "/dubbo/a.A/providers", false),
        (interfaces(), "/services/stock", true),
    ] {
        match write_with(&znodes, &[&path(hidden)], &defaults()) {
            Ok(manifest) => {
                assert!(is_printed && manifest.notes.contains(&Note::Unreadable(hidden.to_owned())))
            }
            Err(obstacle) => assert!(!is_printed && obstacle == Obstacle::Unreadable(hidden.to_owned())),
        }
    }
}

#[test]
fn each_protocol_gets_a_host_port() {
    let options = ManifestOptions { has_host_ports: true, ..defaults() };
    let triple = || znode("/dubbo", 50051, RegistrationKind::of_url("tri", Some("3.3.6")));
    let manifest = write(&[interface(Some("3.3.6")), triple()], &options).unwrap();
    let (service, pod) = objects(&manifest);
    assert_eq!(service["spec"]["ports"][1], json!({"name": "tcp-50051", "port": 50051}));
    assert_eq!(pod["spec"]["containers"][0]["ports"][1], json!({"containerPort": 50051, "hostPort": 50051}));
    assert_eq!(manifest.values, None);
    let different = write(&[interface(Some("3.3.6")), triple().at("10.0.0.2")], &options);
    assert_eq!(different.unwrap_err(), Obstacle::Ports("20880, 50051".to_owned()));

    let second = Znode { port: 20881, ..interface(Some("3.3.6")).at("10.0.0.2") };
    let znodes = [interface(Some("3.3.6")), triple(), second, triple().at("10.0.0.2")];
    let chosen = write(&znodes, &ManifestOptions { port: Some(20880), ..options }).unwrap();
    assert_eq!(objects(&chosen).0["spec"]["ports"], service["spec"]["ports"]);
}

#[test]
fn a_loopback_address_has_a_note() {
    let notes = |znodes: &[Znode], options: ManifestOptions| write(znodes, &options).unwrap().notes;
    let at = |host: &str, port: u16| Znode { port, ..interface(Some("3.3.6")).at(host) };
    let alike = [at("10.0.0.1", 20881), at("10.0.0.2", 20881)];
    for forwarded in [
        ManifestOptions { connect: "zk:2181,127.0.0.1:2181".to_owned(), ..defaults() },
        with_address("zookeeper://team:password@localhost:2181?timeout=5"),
    ] {
        assert!(notes(&alike, forwarded).contains(&Note::Loopback));
    }
    let plain = notes(&alike, with_address("zookeeper://zk:2181"));
    assert!(!plain.contains(&Note::Loopback), "{plain:?}");
}

#[test]
fn only_the_notes_that_apply_are_printed_and_decisions_come_first() {
    let usual = ManifestOptions { is_outside: true, image: Some("a".to_owned()), ..defaults() };
    let notes = |znodes: &[Znode], options: &ManifestOptions| write(znodes, options).unwrap().notes;
    let address = || Note::Address("zookeeper://zk:2181".to_owned());
    for znodes in [vec![interface(Some("2.7.23"))], vec![interface(Some("3.3.6")), instance_of_dubbo_3()]] {
        assert_eq!(notes(&znodes, &usual), [address(), Note::OneRegistry, Note::NoShare]);
    }
    let persistent = [Znode { is_persistent: true, ..interface(Some("2.7.1")) }];
    assert_eq!(
        notes(&persistent, &defaults()),
        [Note::Persistent, Note::FullShare, Note::Image, address(), Note::OneRegistry, Note::NoConsumers]
    );
    let triple =
        [znode("/dubbo", 20880, RegistrationKind::of_url("tri", Some("3.3.6"))), instance_of_dubbo_3()];
    assert!(notes(&triple, &usual).contains(&Note::Triple));
}
