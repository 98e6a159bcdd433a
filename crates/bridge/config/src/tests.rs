use zoobridge_model::format::Format;

use super::*;

const SAMPLE: &str = include_str!("../../../../config/zoobridge.yaml");

#[test]
fn the_sample_parses_and_shows_the_defaults() {
    let config = Config::parse(SAMPLE).unwrap();
    let short = Config::parse("{zookeeper: {connect: zk}, rules: []}").unwrap();
    assert_eq!(config.zookeeper.session_timeout, short.zookeeper.session_timeout);
    assert_eq!(format!("{:?}", config.paths), format!("{:?}", short.paths));
    assert_eq!(config.sessions.secret(), short.sessions.secret());
    assert_eq!(config.sessions.limit, short.sessions.limit);
    assert_eq!(config.lease_duration(), short.lease_duration());
    assert_eq!(config.leader_election.lease, short.leader_election.lease);
    assert_eq!(config.leader_election.enabled, short.leader_election.enabled);
    assert_eq!(config.http.address, short.http.address);
    assert_eq!(config.http.status_page, short.http.status_page);
    assert_eq!(config.history.records, short.history.records);
    assert_eq!(config.policy, short.policy);
    assert_eq!(short.zookeeper.session_timeout, Duration::from_secs(40));
    for one in [&config, &short] {
        assert!(one.readiness_gates && one.pod_annotations && one.trusted_namespaces.is_empty());
    }
    let import = "{zookeeper: {connect: zk}, rules: [], \
        imports: [{name: a, format: curator, root: /a, namespace: a, addresses: [10.0.0.0/8]}]}";
    assert!(config.imports[0].resolve_names && Config::parse(import).unwrap().imports[0].resolve_names);
    assert_eq!(config.own().unwrap().fence.as_str(), "/zoobridge/kubernetes/fence");
    assert_eq!(config.rules.list[0].ensembles, config.rules.list[1].ensembles);
    assert!(config.imports[0].ensemble.is_default());
    let group = "{zookeeper: {connect: zk}, rules: [], groups: [{path: /kubernetes/nodes}]}";
    assert_eq!(config.groups[0], Config::parse(group).unwrap().groups[0]);
    let further =
        "{zookeeper: {connect: zk}, rules: [], ensembles: [{name: legacy, zookeeper: {connect: other}}]}";
    let shown = config.each().remove(1);
    let defaults = Config::parse(further).unwrap().each().remove(1);
    let messages = |config: &Config| {
        let Config { paths, sessions, history, policy, zookeeper, .. } = config;
        format!("{paths:?} {sessions:?} {history:?} {policy:?} {:?}", zookeeper.session_timeout)
    };
    assert_eq!(messages(&shown), messages(&defaults));
}

/// A configuration with a second ensemble. `more` is a further key of that ensemble, and `rest` follows it in
/// the file.
fn further(more: &str, rest: &str) -> String {
    format!(
        "zookeeper: {{connect: 'zk-0,zk-1'}}\nrules: []\nensembles:\n- name: legacy\n  zookeeper: {{connect: zk}}\n  \
         {more}\n{rest}"
    )
}

#[test]
fn a_further_ensemble_inherits_no_settings_of_the_first() {
    let yaml = "{cluster: c, zookeeper: {connect: zk, sessionTimeout: 60s}, policy: create-only, \
        sessions: {secret: s, limit: 7}, paths: {curator: /first}, \
        rules: [{formats: [curator]}, {formats: [dubbo], ensembles: [legacy]}], \
        ensembles: [{name: legacy, zookeeper: {connect: 'other:1/a', sessionTimeout: 12s}}]}";
    let config = Config::parse(yaml).unwrap();
    let each = config.each();
    let [first, legacy] = &each[..] else { panic!("{each:?}") };
    assert_eq!([first, legacy].map(|one| one.ensemble.as_str()), ["default", "legacy"]);
    assert_eq!([first, legacy].map(|one| one.sessions.secret()), ["s", "s-legacy"]);
    assert_eq!([first, legacy].map(|one| one.sessions.limit), [7, 50]);
    // A namespace may fill the sessions of the smaller ensemble.
    assert_eq!([first, legacy].map(|one| one.rules.budgets().namespace_in_sessions >> 10), [50 * 855; 2]);
    assert_eq!([first, legacy].map(|one| one.policy), [Policy::CreateOnly, Policy::Sync]);
    let curator = |config: &Config| config.roots().unwrap().0[&Format::Curator].to_string();
    assert_eq!([first, legacy].map(curator), ["/first", "/services"]);
    assert_eq!(legacy.zookeeper.connect.to_string(), "other:1/a");
    // Both have the same Lease. Each keeps the whole list of rules, so that the rules keep their positions.
    assert_eq!([&config, first, legacy].map(Config::lease_duration), [Duration::from_secs(4); 3]);
    assert_eq!([first, legacy].map(|one| one.rules.list.len()), [2, 2]);
    assert_eq!(legacy.each().len(), 1);
    assert_eq!(legacy.each()[0].ensemble, legacy.ensemble);
}

#[test]
fn validation_errors_in_ensembles_are_reported_with_their_positions() {
    let import = "imports: [{name: a, ensemble: lagacy, format: curator, root: /a, namespace: b, \
                  addresses: [10.0.0.0/8]}]";
    let messages = |yaml: &str| Config::parse(yaml).unwrap_err().to_string();
    for (yaml, expected) in [
        (
            further("", import),
            "7:21: imports[0].ensemble: there is no ensemble lagacy; there are: default, legacy",
        ),
        (further("paths: {own: zoo}", ""), "6:11: ensembles[0].paths.own: \"zoo\" is not a valid path"),
        (
            further("paths: {own: /dubbo}", ""),
            "ensembles[0].paths.dubbo: \"/dubbo\" and ensembles[0].paths.own",
        ),
        (further("sessions: {limit: 0}", ""), "6:14: ensembles[0].sessions.limit: \"0\" must be at least 1"),
        (further("history: {records: 20001}", ""), "ensembles[0].history.records"),
        (further("secret: a", ""), "6:3: ensembles[0].secret: unknown field `secret`"),
        (
            further("sessions: {secret: zoobridge-sessions}", ""),
            "6:14: ensembles[0].sessions.secret: \"zoobridge-sessions\" is already used by ensemble default",
        ),
        (further("", "- {name: default, zookeeper: {connect: a}}"), "is reserved for the first ensemble"),
        (
            further("", "- {name: legacy, zookeeper: {connect: a}}"),
            "ensembles[1].name: \"legacy\" is a duplicate name",
        ),
        (further("", "- {name: Legacy, zookeeper: {connect: a}}"), "\"Legacy\" is not a DNS label"),
        (further("", "- {name: a}"), "7:3: ensembles[1]: missing field `zookeeper`"),
        (
            further("", "- {name: a, zookeeper: {connect: a, sessionTimeout: 1s}}"),
            "7:37: ensembles[1].zookeeper.sessionTimeout: \"1s\" is not between 2s and 1h",
        ),
        (
            further(
                "",
                "- {name: a, zookeeper: {connect: a, sessionTimeout: 10s}}\nleaderElection: {leaseDuration: 5s}",
            ),
            "is too long for ensembles[1].zookeeper.sessionTimeout 10s",
        ),
        (
            further(
                "paths: {own: /legacy}",
                &import.replace("lagacy", "legacy").replace("/a,", "/legacy/x,"),
            ),
            "imports[0].root: \"/legacy/x\" overlaps ensembles[0].paths.own",
        ),
    ] {
        let messages = messages(&yaml);
        assert!(messages.contains(expected), "{yaml}\n{messages}");
    }
    let rules = "{zookeeper: {connect: zk}, rules: [{formats: [curator], ensembles: [default, a]}]}";
    assert_eq!(messages(rules), "1:78: rules[0].ensembles[1]: there is no ensemble a; there are: default");
    // A name that could not be read is not reported a second time where it is used.
    let name =
        "{zookeeper: {connect: zk}, rules: [{formats: [curator], ensembles: [a]}], ensembles: [{name: a}]}";
    assert_eq!(messages(name).lines().count(), 1, "{}", messages(name));
}

#[test]
fn two_entries_for_one_ensemble_must_not_overlap() {
    let parse = |connect: &str, paths: &str, rest: &str| {
        Config::parse(&format!(
            "{{zookeeper: {{connect: 'zk-0:2181,zk-1:2182/a'}}, rules: [], ensembles: [{{name: b, zookeeper: \
             {{connect: '{connect}'}}, paths: {{{paths}}}}}]{rest}}}"
        ))
    };
    let roots = Format::BUILT_IN.map(|format| format!("{format}: /b/{}", format.structure()));
    let all = &format!("own: /b/own, {}", roots.join(", "));
    for connect in ["zk-2:2181/a", "zk-0:2183/a", "zk-1:2182/b", "zk-0:2181/aa"] {
        assert!(parse(connect, "", "").is_ok(), "{connect}");
    }
    assert!(parse("ZK-1:2182/a", all, "").is_ok());
    let messages = parse("zk-1:2182/a", "", "").unwrap_err().to_string();
    assert_eq!(messages.lines().count(), 1 + Format::BUILT_IN.len(), "{messages}");
    assert!(
        messages.contains(
            "ensembles[0].paths.own: \"zk-1:2182/a/zoobridge\" and paths.own: \"zk-0:2181,zk-1:2182/a/zoobridge\" \
             overlap"
        ),
        "{messages}"
    );
    for (connect, paths, part) in [
        ("zk-0:2181", all.replace("/b/hostport", "/a"), "ensembles[0].paths.hostport"),
        ("zk-0:2181/a/services", all.to_owned(), "ensembles[0].paths.own"),
        ("zk-0:2181", all.replace("/b/hostport", "/a/dubbo/x"), "paths.dubbo"),
    ] {
        let messages = parse(connect, &paths, "").unwrap_err().to_string();
        assert!(messages.contains(part) && messages.contains("overlap"), "{connect} {paths}: {messages}");
    }
    // One ensemble must not import what the other one publishes.
    let import = ", imports: [{name: a, ensemble: b, format: curator, root: /services/x, namespace: c, \
                  addresses: [10.0.0.0/8]}]";
    let messages = parse("zk-0:2181/a", all, import).unwrap_err().to_string();
    assert!(messages.contains("imports[0].root: \"zk-0:2181/a/services/x\" and paths.curator"), "{messages}");
    assert!(
        parse("zk-0:2181/a", all, &import.replace("/services/x", "/b/curator")).is_ok(),
        "its own paths are allowed"
    );
}

/// A configuration with one import, in which the given key replaces the default one.
fn import(settings: &str) -> String {
    let mut import = String::new();
    for line in
        ["name: a", "format: curator", "root: /services", "namespace: legacy", "addresses: [10.0.0.0/8]"]
    {
        let is_given = settings.split(':').next() == line.split(':').next();
        import += &if is_given { String::new() } else { format!("{line}, ") };
    }
    format!("{{zookeeper: {{connect: zk}}, rules: [], imports: [{{{import}{settings}}}]}}")
        .replace(", }, {", "}, {")
}

#[test]
fn validation_errors_are_reported() {
    for (yaml, part) in [
        ("{rules: []}", "zookeeper"),
        ("{zookeeper: {connect: 'zk:x'}, rules: []}", "zk:x"),
        ("{zookeeper: {connect: zk, sessionTimeout: soon}, rules: []}", "soon"),
        ("{zookeeper: {connect: zk, sessionTimeout: 1s}, rules: []}", "sessionTimeout"),
        ("{zookeeper: {connect: zk}, rules: [], paths: {dubbo: dubbo}}", "paths.dubbo"),
        ("{zookeeper: {connect: zk}, rules: [], cluster: a/b}", "cluster"),
        ("{zookeeper: {connect: zk}, rules: [], sessions: {limit: 0}}", "sessions.limit"),
        ("{zookeeper: {connect: zk}, rules: [], history: {records: 20001}}", "history.records"),
        ("{zookeeper: {connect: zk}, rules: [], leaderElection: {leaseDuration: 17s}}", "sessionTimeout 40s"),
        ("{zookeeper: {connect: zk}, rules: [], http: {address: localhost}}", "localhost"),
        (
            "{zookeeper: {connect: zk}, rules: [], http: {statusPage: localhost}}",
            "\"localhost\" is not an address like",
        ),
        ("{zookeeper: {connect: zk}, rules: [], nonsense: 1}", "nonsense"),
        ("{zookeeper: {connect: zk}, rules: [{formats: [curato]}]}", "curato"),
        ("{zookeeper: {connect: zk}, rules: [], imports: [{name: a}]}", "format"),
        (&import("name: A b"), "DNS label"),
        (&import("namespace: ''"), "namespace"),
        (&import("addresses: []"), "nothing could be imported"),
        (&import("addresses: [10.0.0.1/8]"), "10.0.0.1/8"),
        (&import("ports: [9-8]"), "9-8"),
        (&import("maxServices: 0"), "maxServices"),
        (&import("root: services"), "must start with '/'"),
        (&import("root: /zoobridge/x"), "imports[0].root"),
        (&import("root: /"), "paths.own"),
        (&import("names: ['[a']"), "[a"),
        (&import("port: 80"), "port"),
        (
            &import("}, {name: a, format: dubbo, root: /dubbo, namespace: b, addresses: [10.0.0.0/8]"),
            "duplicate name",
        ),
        ("zookeeper: [", "line"),
    ] {
        let error = Config::parse(yaml).unwrap_err().to_string();
        assert!(error.contains(part), "{yaml}: {error}");
    }
}

#[test]
fn validation_errors_in_groups_are_reported_with_their_positions() {
    let groups = |groups: &str| format!("zookeeper: {{connect: zk}}\nrules: []\ngroups:\n{groups}");
    for (groups, expected) in [
        (
            groups(
                "- {path: /services/nodes}\n- {path: /a}\n- {path: /a/b, keepFor: 25h}\n- {path: /a, ensemble: b}\n",
            ),
            [
                "4:4: groups[0].path: \"/services/nodes\" and paths.curator: \"/services\" overlap",
                "6:4: groups[2].path: \"/a/b\" and groups[1].path: \"/a\" overlap",
                "6:16: groups[2].keepFor: \"90000s\" is longer than 24h",
                "7:14: groups[3].ensemble: there is no ensemble b",
            ],
        ),
        (
            groups(
                "- {path: /a, lease: payments}\n- {path: /b, format: kazo}\n- {lease: a/b}\n- {path: a}\n",
            ),
            [
                "4:14: groups[0].lease: \"payments\" is not the namespace and name of a Lease",
                "5:14: groups[1].format: unknown value `kazo`; did you mean `kazoo`?",
                "6:3: groups[2]: missing field `path`",
                "7:4: groups[3].path: ",
            ],
        ),
    ] {
        let Err(ConfigError::Mistakes { mistakes, .. }) = Config::parse(&groups) else { panic!("accepted") };
        let messages: Vec<_> = mistakes.iter().map(ValidationError::to_string).collect();
        for part in expected {
            assert!(
                messages.iter().any(|message| message.starts_with(part)),
                "there is no {part}: {messages:#?}"
            );
        }
    }
}

#[test]
fn paths_that_overlap_are_refused_with_both_keys() {
    for (paths, one, other) in [
        ("{curator: /dubbo}", "paths.curator", "paths.dubbo"),
        ("{curator: /}", "paths.curator", "paths.own"),
        ("{curator: /dubbo/services}", "paths.curator", "paths.dubbo"),
        ("{dubbo: /services/dubbo}", "paths.curator", "paths.dubbo"),
        ("{own: /services/zoobridge}", "paths.own", "paths.curator"),
        ("{curator: /zoobridge/kubernetes}", "paths.own", "paths.curator"),
        ("{own: /, dubbo: /dubbo}", "paths.own", "paths.curator"),
        ("{dubbo: /zoobridge}", "paths.own", "paths.dubbo"),
    ] {
        let yaml = format!("{{zookeeper: {{connect: zk}}, rules: [], paths: {paths}}}");
        let error = Config::parse(&yaml).unwrap_err().to_string();
        assert!(error.contains(one) && error.contains(other) && error.contains("overlap"), "{error}");
    }
    // Paths with a common prefix do not overlap unless one is below the other.
    let yaml = "{zookeeper: {connect: zk}, rules: [], paths: {curator: /reg/a, dubbo: /reg/ab, own: /reg/b}}";
    assert_eq!(Config::parse(yaml).unwrap().roots().unwrap().0[&Format::Dubbo].as_str(), "/reg/ab");
}

#[test]
fn formats_that_are_read_alike_may_have_one_root() {
    let parse =
        |paths: &str| Config::parse(&format!("{{zookeeper: {{connect: zk}}, rules: [], paths: {paths}}}"));
    let roots = parse("{curator: /reg, spring: /reg}").unwrap().roots().unwrap().0;
    assert_eq!(roots[&Format::Curator], roots[&Format::Spring]);
    for paths in ["{spring: /services/spring}", "{nerve: /hosts}", "{serverset: /services}"] {
        let error = parse(paths).unwrap_err().to_string();
        assert!(error.contains("overlap"), "{paths}: {error}");
    }
    let error = parse("{nervous: /hosts}").unwrap_err().to_string();
    assert!(error.contains("unknown key \"nervous\"; expected one of: own, curator, dubbo"), "{error}");
}

#[test]
fn an_invalid_path_is_reported_with_the_broken_rule() {
    for (path, rule) in [
        ("/services/", "must not end with '/'"),
        ("services", "must start with '/'"),
        ("//services", "must not contain '//'"),
        ("/services/../x", "must not have '.' or '..'"),
        ("''", "must not be empty"),
    ] {
        for key in ["own", "curator", "dubbo"] {
            let yaml = format!("{{zookeeper: {{connect: zk}}, rules: [], paths: {{{key}: {path}}}}}");
            let error = Config::parse(&yaml).unwrap_err().to_string();
            assert!(error.contains(&format!("paths.{key}")) && error.contains(rule), "{error}");
        }
    }
}

#[test]
fn all_validation_errors_are_reported_at_once_with_their_positions() {
    let yaml = "\
cluster: a/b
zookeeper:
  connect: zk
  sessionTimeout: 1s
paths:
  curator: services
  dubbo: /zoobridge
  nerve: /zoobridge
sessions:
  limit: -1
rules:
  - formats: [curato]
  - formats: [dubbo]
    name: ['a.*']
  - services: [a]
imports:
  - {name: a, format: curator, root: /a, namespace: B, addresses: [10.0.0.1/8]}
  - {name: a, format: curator, root: /a, namespace: B, addresses: [10.0.0.0/8]}
";
    let Err(ConfigError::Mistakes { mistakes, .. }) = Config::parse(yaml) else { panic!("accepted") };
    let messages: Vec<_> = mistakes.iter().map(ValidationError::to_string).collect();
    let begin = [
        "1:1: cluster: \"a/b\"",
        "4:3: zookeeper.sessionTimeout: \"1s\"",
        "6:3: paths.curator: \"services\"",
        "7:3: paths.dubbo: \"/zoobridge\" and",
        "8:3: paths.nerve: \"/zoobridge\" and",
        "10:3: sessions.limit: invalid value: integer `-1`",
        "12:15: rules[0].formats[0]: unknown value `curato`; did you mean `curator`?",
        "14:5: rules[1].name: unknown key `name`; did you mean `names`?",
        "15:5: rules[2]: missing field `formats`",
        "17:68: imports[0].addresses[0]:",
    ];
    for begin in begin {
        assert!(
            messages.iter().any(|message| message.starts_with(begin)),
            "there is no {begin}: {messages:#?}"
        );
    }
    assert!(mistakes.is_sorted_by_key(|invalid| invalid.place), "{messages:#?}");
}

#[test]
fn all_validation_errors_in_one_section_are_reported_at_once() {
    let yaml = "\
zookeeper:
  connect: zk
  sessionTimeout: 1s
  auditInterval: 1s
  tls: {caFile: ca, certFile: cert}
  acls: {leaves: [nobody]}
sessions: {secret: Zoo_Sessions, namespace: My Namespace, limit: 0}
leaderElection: {lease: zoo bridge, namespace: My Namespace}
rules: []
";
    let Err(ConfigError::Mistakes { mistakes, .. }) = Config::parse(yaml) else { panic!("accepted") };
    let messages: Vec<_> = mistakes.iter().map(ValidationError::to_string).collect();
    for part in [
        "3:3: zookeeper.sessionTimeout:",
        "4:3: zookeeper.auditInterval:",
        "zookeeper.tls.certFile:",
        "zookeeper.acls.leaves",
        "sessions.secret:",
        "sessions.namespace:",
        "sessions.limit:",
        "leaderElection.lease:",
        "leaderElection.namespace:",
    ] {
        assert!(messages.iter().any(|message| message.contains(part)), "there is no {part}: {messages:#?}");
    }
}

#[test]
fn missing_keys_and_invalid_yaml_are_reported() {
    let messages = |yaml: &str| Config::parse(yaml).unwrap_err().to_string();
    assert_eq!(messages("{}"), "missing field `zookeeper`");
    assert_eq!(messages("zookeeper: {}\nrules: []"), "1:1: zookeeper: missing field `connect`");
    for yaml in ["", "rules", "[]", "a: [", "a: 1\na: 2", "? {a: b}\n: c"] {
        assert!(!messages(yaml).is_empty(), "{yaml}");
    }
}

#[test]
fn files_as_people_type_them_get_advice() {
    let import = |keys: &str| {
        format!(
            "rules: []\nimports: [{{name: a, format: curator, root: /a, namespace: a, addresses: [10.0.0.0/8], {keys}}}]"
        )
    };
    for (keys, expected) in [
        (
            "rules: [{formats: [dubbo], names: [“*”]}]",
            "rules[0].names[0]: \"“*”\" matches only names with '“'",
        ),
        ("rules: [{formats: [dubbo], names: [a, 'com.acme.*, com.shop.*']}]", "names[1]"),
        (&import("names: ['a，b']"), "imports[0].names[0]"),
        ("cluster:\u{a0}a\nrules: []", "replace no-break"),
        ("rules: []\nsessions:\n  limit:\u{a0}5", "sessions: replace no-break"),
        ("rules: []\nsessions: {limit:\u{a0}5}", "replace no-break"),
        ("rules:\n- formats：[dubbo]", "is not a YAML colon"),
        ("rules: []\nsessions: {limit: '100'}", "expected a whole number from 0 on; remove the quotes"),
        (&import("writesPerSecond: '5'"), "expected a whole number from 1 on; remove the quotes"),
        ("rules: []\nreadinessGates: 'false'", "expected true or false; remove the quotes"),
    ] {
        let error =
            Config::parse_checked(&format!("zookeeper: {{connect: zk}}\n{keys}\n")).unwrap_err().to_string();
        assert!(error.contains(expected), "{keys}: {error}");
    }
    let names = "rules: [{formats: [curator], names: ['订单 服务', 'a[,]b', '{label:team}.*']}]";
    Config::parse_checked(&format!("zookeeper: {{connect: zk}}\n{names}")).unwrap();
}

#[test]
fn an_annotation_that_no_service_could_use_is_an_error() {
    let rule = "{formats: [dubbo], names: ['*'], annotations: {dubbo-parameters: weight=heavy}}";
    let error = Config::parse(&format!("{{zookeeper: {{connect: zk}}, rules: [{rule}]}}")).unwrap_err();
    assert!(error.to_string().contains("rules[0].annotations.dubbo-parameters"), "{error}");
}

#[test]
fn utf_16_without_a_mark_is_refused_and_not_printed() {
    let bytes =
        Vec::from_iter("zookeeper: {connect: zk}\nrules: []".encode_utf16().flat_map(u16::to_le_bytes));
    let error = Config::parse(&text::unicode(&bytes)).unwrap_err().to_string();
    assert_eq!(error, "the file contains invalid UTF-8; save it as UTF-8");
}
