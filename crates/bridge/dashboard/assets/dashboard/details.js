// The page of an application, a name, a Service or an address.
import { language, some, t, translated } from "./language.js";
import { manifest } from "./manifest.js";
import { KINDS, age, badge, bar, capitalized, card, cell, dim, empty, heading, hostLink, hostOf, href, inline, key, labelled, limited, link, machineCaveats, meter, notes, problems, progress, separated, table, total, uncertain, unread } from "./parts.js";
import { count, make, notice, now, sentence, wrapped } from "./shared.js";
import { STEPS } from "./steps.js";

const LOCATIONS = { published: "Published pod", selfRegistered: "Self-registered pod", outside: "Outside the cluster", unknown: "Unknown" };
const STATES = { yes: ["good", "Ready"], limited: ["warning", "Some calls"], unknown: ["warning", "Cannot tell"], no: ["bad", "Not ready"] };
const ANSWERS = { yes: ["good", "Yes"], no: ["bad", "No"], unknown: ["warning", "Unknown"] };
const MAX_ADDRESSES = 3;

const podCell = (pod) => labelled(t("Pod"), make("td", { class: !pod && "zero" }, pod ? wrapped(pod) : "–"));
const calledFrom = ({ hostsOutside }) => hostsOutside && key("outside", t("Called from {0} outside the cluster", some(hostsOutside, "host")));

export function details(data) {
  const { kind, name, status } = data;
  const trail = make("nav", { "aria-label": t("Breadcrumb") }, make("a", { href: "#/" }, t("Overview")), dim(` / ${t(KINDS[kind])}`));
  const title = wrapped(data.key ?? name);
  const caveats = kind === "address" && machineNotice(name);
  if (!data.found) return [trail, heading(title), caveats, make("section", { class: "card" }, empty(data.hasAllProviders ? absence(kind) : uncertain(status))), unread(status)];
  const owners = kind === "application" ? [] : data.applications.map((application, index) => [index ? ", " : `${t("Application")} `, link("application", application)]);
  const directories = kind === "name" && data.names[0]?.directories.map((path, index) => [(index || owners.length) && " · ", wrapped(path)]);
  const nameCells = (row) => [cell(link("name", row.name)), make("td", { class: "wide" }, total(row.providers) && meter(row.providers))];
  const list = (id, label, names, cells) => names.length && card(id, label, dim(some(names.length, "name")), table(id, [], names, 8, cells));
  return [
    trail,
    heading(title, owners, directories),
    caveats,
    data.nextStep && make("p", { id: "step", class: "notice" }, make("strong", {}, t("Next step:")), " ", sentence(t(STEPS[data.nextStep]))),
    kind !== "address" && importedAddresses(data),
    problems(data.problems),
    lastProviders(data),
    kind !== "address" && total(data.counts) && progress(data.counts, calledFrom(data.calls)),
    shares(data),
    releases(data),
    canStop(data),
    warnings(data),
    providerTable(data),
    data.manifest && manifest(data),
    calls(data),
    consumerTable("hosts", t("Callers"), data.calls.hosts),
    consumerTable("consumers", t("Its own consumers"), data.consumers),
    kind !== "name" && list("names", t("Provides"), data.names, nameCells),
    kind === "address" && list("called", t("Calls"), data.calls.names, (called) => cell(link("name", called))),
    make("div", { class: "columns" }, services(data), recentChanges(data)),
    unread(status),
  ];
}

function absence(kind) {
  if (kind === "service") return t("No name in the registry is known to belong to this Service.");
  return kind === "address" ? t("It is not in the registry. That does not show that the host is unused.") : t("It is not in the registry.");
}

function machineNotice(address) {
  const host = hostOf(address);
  const allPorts = host !== address && make("p", {}, make("strong", {}, t("This is only one port.")), " ", make("a", { href: href("address", host) }, t("Show all ports of {0}", host)));
  return make("div", { id: "caveats", class: "notice" }, allPorts, machineCaveats().join(" "));
}

const addressesOf = ({ addresses }) => addresses.map(({ address, portName }) => [make("code", {}, address), addresses.length > 1 && ` (${portName})`]);

function importedAddresses({ services: all }) {
  const addresses = all.flatMap(addressesOf);
  return addresses.length && notice("imported", `${t("Pods without a ZooKeeper client call it at")} `, separated(addresses.slice(0, MAX_ADDRESSES)), addresses.length > MAX_ADDRESSES && " …");
}

function releases({ releases: rows }) {
  const cells = ({ service, source, groups }) => [cell(groups ?? dim(t("Unknown"))), cell(link("service", service)), cell(make("code", {}, source))];
  return rows.length && card("releases", t("Share of each revision"), dim(t("As the bridge reports it")), table("releases", [], rows, 3, cells));
}

function shares({ shares: rows }) {
  const cells = ({ service, names: [first, ...further], pods, others, percent, requested }) => [
    cell(make("strong", {}, t("{0}% of the calls go to {1}", percent, some(pods, "pod"))), make("small", {}, t("Requested: {0}%. Other providers: {1}.", Math.round(requested), count(others)))),
    cell(service && link("service", service)),
    cell(link("name", first), further.length && make("small", {}, t("and {0}", some(further.length, "other name")))),
  ];
  return rows.length && card("shares", t("Share of the calls"), dim(t("From the weights in the registry; calls are not measured")), table("shares", [], rows, 3, cells));
}

function canStop({ canStop: replacement, counts, nextStep }) {
  if (!replacement || !(counts.published || nextStep === "completePods")) return null;
  const { answer, reason, missing, imports } = replacement;
  const cells = ({ name, directory, version, group, tag, protocol }) => [
    cell(link("name", name), make("small", {}, directory)),
    cell(Object.entries({ version, group, "dubbo.tag": tag, protocol }).filter(([, value]) => value).map((pair) => pair.join("=")).join(" ")),
  ];
  const sentences = [translated(reason), ...imports.map((name) => t("The import {0} lacks pods.", name))];
  if (answer === "yes" && ["raiseShare", "awaitWarmUp"].includes(nextStep)) sentences.push(t("Raise the share to 100% first, or the pods get all calls at once."));
  return card("can-stop", t("Can I stop the VMs?"), badge(ANSWERS[answer][0], t(ANSWERS[answer][1])), counts.published && missing.length && table("can-stop", [], missing, 8, cells), notes(sentences));
}

function lastProviders({ lastProviders: rows }) {
  const cells = ({ timeMs, application, owner, address, location, pod, service }) => [
    labelled(t("Left"), inline(age(timeMs))),
    labelled(t("Application"), inline(link("application", application), owner && make("small", {}, t("Owner: {0}", owner)))),
    labelled(t("Address"), cell(hostLink(address))),
    inline(key(location, t(LOCATIONS[location]))),
    podCell(pod),
    labelled(t("Service"), make("td", { class: !service && "zero" }, service ? link("service", service) : "–")),
  ];
  const headings = ["Left", "Application", "Address", "Location", "Pod", "Service"];
  return rows.length && card("departed", t("Last providers"), dim(t("No ready provider replaces them")), table("departed", headings, rows, 4, cells));
}

function warnings({ warnings: list, status }) {
  const title = t("Warnings of the bridge");
  if (!list) return status.cluster && card("warnings", title, dim(t("Unknown, because Events cannot be read.")));
  const cells = ({ time, kind, object, reason, message }) => [
    inline(age(time)),
    inline(badge("warning", reason)),
    make("td", { lang: "en" }, sentence(message), make("small", {}, `${kind} ${object}`)),
  ];
  return list.length && card("warnings", title, dim(t("A Warning stays for a while after its cause has ended")), table("warnings", [], list, 4, cells));
}

function providerTable({ kind, applications: all, providers, hasAllProviders, status }) {
  const showsApplications = kind === "address" || all.length > 1;
  const cells = ({ address, furtherPorts, applications, location, pod, offered, standby, reason, importDifference, parameters }) => [
    cell(location ? hostLink(address) : make("span", { class: "address" }, address), furtherPorts.length && make("small", {}, t("Further ports: {0}", furtherPorts.join(", ")))),
    showsApplications && cell(separated(applications.map((name) => link("application", name)))),
    inline(location ? key(location, t(LOCATIONS[location])) : key("none", t("Not registered"))),
    inline(standby ? badge("", t("Standby")) : badge(STATES[offered][0], t(STATES[offered][1]))),
    podCell(pod),
    cell(sentence(capitalized(translated(reason))), [importDifference && translated(importDifference), ...parameters].map((text) => text && make("small", {}, text))),
  ];
  if (!providers.length) return card("providers", t("Providers"), null, empty(hasAllProviders ? t("No provider is registered.") : uncertain(status)));
  const having = (...states) => providers.filter(({ offered }) => states.includes(offered)).length;
  const standing = providers.filter(({ standby }) => standby).length;
  const judged = providers.length - having("unknown") - standing;
  const summary = [
    // A state that is unknown must not count as one that is not ready.
    judged && t("{0} of {1} ready", count(having("yes", "limited")), some(judged, "address", "addresses")),
    having("unknown") && t("{0} of unknown state", some(having("unknown"), "address", "addresses")),
    standing && t("{0} on standby", some(standing, "pod")),
    !hasAllProviders && t("there may be others"),
  ];
  const rows = table("providers", ["Address", showsApplications && "Application", "Location", "State", "Pod", "Reason"].filter(Boolean), providers, kind === "address" ? 100 : 12, cells);
  return card("providers", t("Providers"), dim(summary.filter(Boolean).join(" · ")), rows);
}

function consumerTable(id, title, hosts) {
  const cells = ({ application, address, location, pod }) => [
    cell(link("application", application)),
    inline(link("address", address)),
    inline(key(location, location === "selfRegistered" ? t("Pod") : t(LOCATIONS[location]))),
    podCell(pod),
  ];
  return hosts.length && card(id, title, dim(some(hosts.length, "address", "addresses")), table(id, ["Application", "Address", "Location", "Pod"], hosts, 8, cells));
}

function calls({ name, counts, status, calls: { callers, callees, unknown } }) {
  const label = (text) => make("span", { title: text }, /^([a-z]\w*\.)+[A-Z]/.test(text) ? text.replace(/^([a-z]\w*\.)+/, "") : text);
  const node = (neighbour) =>
    make(
      "a",
      { class: neighbour.missing ? "node missing" : "node", href: href(neighbour.kind, neighbour.name) },
      label(neighbour.name),
      neighbour.kind === "name" ? make("small", {}, neighbour.missing ? t("No provider") : t("Providers unknown")) : bar(total(neighbour.providers) ? neighbour.providers : neighbour.consumers),
    );
  const side = (id, title, neighbours) => {
    const [shown, more] = limited(id, neighbours, 5);
    const nodes = shown.length ? [shown.map(node), more] : make("div", { class: "node none" }, status.hasAllNames ? t("None registered") : t("Unknown"));
    return [make("h3", { class: id }, title), make("div", { id, class: "side" }, nodes), edges(id, shown.length + (more ? 1 : 0))];
  };
  const subject = make("div", { class: "node subject" }, label(name), bar(counts));
  const diagram = make("div", { class: "diagram" }, side("callers", t("Called by"), callers), subject, side("callees", t("Calls"), callees));
  return card("calls", t("Dependencies"), dim(t("From the registrations of consumers")), diagram, notes(unknown.map(translated)));
}

// Curves between the subject and a column of nodes. One unit of height is one node.
function edges(side, nodes) {
  const paths = Array.from({ length: nodes }, (_, index) => {
    const [from, to] = side === "callers" ? [index + 0.5, nodes / 2] : [nodes / 2, index + 0.5];
    return make("path", { d: `M0 ${from}C.5 ${from} .4 ${to} .95 ${to}H1` });
  });
  return nodes && make("svg", { class: side, viewBox: `0 0 1 ${nodes}`, preserveAspectRatio: "none", style: `--nodes: ${nodes}`, "aria-hidden": "true" }, paths);
}

function services(data) {
  const cells = ({ name, imported, ready, addresses }) => [
    cell(link("service", name), make("small", {}, imported ? t("Imported from the registry") : t("Source of published pods")), separated(addressesOf({ addresses }))),
    make("td", { class: "number" }, ready !== null && badge(ready ? "good" : "bad", t("{0} ready", count(ready)))),
  ];
  return card("services", t("Kubernetes Services"), null, data.services.length ? table("services", [], data.services, 6, cells) : empty(t("None is known.")));
}

function recentChanges({ history: lines, hidesHistory }) {
  const cells = ({ timeMs, address, what, application, service }) => {
    const time = new Date(timeMs);
    const isToday = time.toDateString() === new Date(now()).toDateString();
    const text = time.toLocaleString(language(), { hourCycle: "h23", timeStyle: "medium", dateStyle: isToday ? undefined : "medium" });
    return [inline(make("time", { class: "dim", datetime: time.toISOString() }, text)), make("td", { class: "inline address" }, address), cell(capitalized(translated(what)), make("small", {}, [application, service].filter(Boolean).join(" · ")))];
  };
  return card("history", t("Recent history"), hidesHistory && dim(t("No permission to read the bridge's changes")), lines.length ? table("history", [], lines, 6, cells) : empty(t("No change has been seen.")));
}
