// The pages of `zoobridge dashboard`. The fragment of the URL selects one: #/, #/search/TEXT or #/KIND/NAME.
import { announce, at, become, count, make, notice, poll, sentence, some, wrapped } from "./shared.js";

const KINDS = { application: "Application", name: "Name", service: "Service", address: "Address" };
// In the order of a bar, which fills from the left as a migration proceeds.
const LOCATIONS = { published: "Published pod", selfRegistered: "Self-registered pod", outside: "Outside the cluster", unknown: "Unknown" };
const TOTALS = { published: "Published pods", selfRegistered: "Self-registered pods", outside: "Outside the cluster", unknown: "Location unknown" };
const REASONS = { NoProvider: "No provider", NoReadyProvider: "None ready", NotImported: "Not imported", NotPublished: "Not published", Unreadable: "Unreadable" };

const total = (counts) => inPods(counts) + counts.outside + counts.unknown;
const inPods = (counts) => counts.published + counts.selfRegistered;
const percent = (counts) => `${Math.floor((100 * inPods(counts)) / total(counts))}%`;
const FILTERS = {
  All: () => true,
  "Not started": ({ providers }) => providers.outside > 0 && inPods(providers) === 0,
  Moving: ({ providers }) => providers.outside > 0 && inPods(providers) > 0,
  Moved: ({ providers }) => inPods(providers) > 0 && inPods(providers) === total(providers),
};

let filter = "All";
// The lists that are shown in full.
const expanded = new Set();

// Parts of all pages

const href = (kind, name) => `#/${kind}/${encodeURIComponent(name)}`;
const link = (kind, name) => make("a", { href: href(kind, name), class: kind }, kind === "address" ? name : wrapped(name));
const dim = (...children) => make("span", { class: "dim" }, children);
const badge = (tone, text) => make("span", { class: `badge ${tone}` }, text);
const empty = (...children) => make("p", { class: "empty" }, children);
const key = (location, text) => make("span", { class: `key ${location}` }, text);
const cell = (...children) => make("td", {}, children);
const number = (label, value) => make("td", { class: value ? "number" : "number zero", "data-label": label }, value ? count(value) : "–");
const capitalized = (text) => text[0].toUpperCase() + text.slice(1);

function card(id, title, aside, ...children) {
  return make("section", { id, class: "card" }, make("div", { class: "title" }, make("h2", {}, title), aside), children);
}

// The first items of a list, and a button for the rest.
function limited(id, items, limit) {
  if (expanded.has(id) || items.length <= limit + 1) return [items, null];
  return [items.slice(0, limit), make("button", { type: "button", class: "more", "data-expand": id }, `Show all ${count(items.length)}`)];
}

// A heading is a text, or a text with a class.
function table(id, headings, items, limit, cells) {
  const [shown, more] = limited(id, items, limit);
  const heads = headings.map((heading) => [heading].flat()).map(([text, name]) => make("th", { scope: "col", class: name }, text));
  const rows = shown.map((item) => make("tr", {}, cells(item)));
  return [make("table", {}, heads.length && make("thead", {}, make("tr", {}, heads)), make("tbody", {}, rows)), more];
}

function bar(counts) {
  const present = Object.keys(TOTALS).filter((location) => counts[location]);
  const label = present.map((location) => `${TOTALS[location]}: ${count(counts[location])}`).join(", ");
  const parts = present.map((location) => make("span", { class: location, style: `flex-grow: ${counts[location]}` }));
  return parts.length && make("div", { class: "bar", role: "img", "aria-label": label, title: label }, parts);
}

function progress(counts) {
  const isKnown = counts.unknown === 0 || counts.outside > 0;
  const headline = isKnown
    ? [make("strong", {}, percent(counts)), ` in pods `, dim(`${count(inPods(counts))} of ${some(total(counts), "provider")}`)]
    : [make("strong", {}, count(total(counts))), total(counts) === 1 ? " provider" : " providers"];
  const locations = Object.keys(TOTALS).filter((location) => counts[location] || (isKnown && location !== "unknown"));
  const totals = locations.map((location) => make("div", {}, make("dt", {}, key(location, TOTALS[location])), make("dd", {}, count(counts[location]))));
  return make("section", { id: "progress", class: "card" }, make("p", {}, headline), make("dl", {}, totals), bar(counts));
}

function problems(list) {
  const cells = ({ reason, name, message }) => [
    cell(badge(reason === "Unreadable" ? "warning" : "bad", REASONS[reason])),
    cell(link("name", name)),
    cell(sentence(message)),
  ];
  return list.length && card("problems", some(list.length, "problem"), null, table("problems", [], list, 4, cells));
}

function warning(text) {
  const [summary, cause] = text.split(/: (.+)/s);
  return notice("warning", cause ? [`${summary}.`, make("small", {}, capitalized(cause))] : summary);
}

function notices({ state, zookeeper, error, warnings }) {
  const unavailable = [make("strong", {}, `Cannot read ZooKeeper at ${zookeeper}. `), "Anything below may be out of date. Retrying. ", error && make("small", {}, capitalized(error))];
  return make("div", { id: "notices" }, state === "unavailable" && notice("bad", unavailable), warnings.map(warning));
}

// What to say in place of "there is none" while that is not known.
const uncertain = ({ state }) => (["connecting", "reading"].includes(state) ? "Reading the registry …" : "Unknown, because the registry cannot be read completely.");

const heading = (title, ...subtitle) => make("div", { class: "heading" }, make("h1", {}, title), make("p", { class: "dim" }, subtitle));

// The overview

function overview(data) {
  const { status, providers, applications } = data;
  const sizes = [some(applications.length, "application"), some(data.names, "name"), some(data.registrations, "registration")];
  const isComplete = status.hasAllNames && !data.problems.some(({ reason }) => reason === "Unreadable");
  const nothing = [
    make("strong", {}, "Nothing is registered."),
    sentence("Applications appear here as they register. If yours use another root, add it with an option such as `--root dubbo=/prod`."),
  ];
  return [
    heading("Overview", applications.length && sizes.join(" · "), applications.length && status.state === "reading" && " so far"),
    total(providers) && progress(providers),
    problems(data.problems),
    applications.length ? applicationTable(data, isComplete) : card("applications", "Applications", null, empty(isComplete ? nothing : uncertain(status))),
  ];
}

function applicationTable({ applications, providers: all }, isComplete) {
  const hasLocations = all.unknown < total(all);
  const buttons = Object.entries(FILTERS).map(([name, test]) =>
    make("button", { type: "button", "data-filter": name, "aria-pressed": String(name === filter) }, `${name} `, dim(count(applications.filter(test).length))),
  );
  const columns = [
    ...(hasLocations ? [["Published", "published"], ["Self-registered", "selfRegistered"], ["Outside", "outside"]] : []),
    ...(all.unknown ? [[hasLocations ? "Unknown" : "Hosts", "unknown"]] : []),
  ];
  const headings = ["Application", ["Providers", "wide"], ...columns.map(([label]) => [label, "number"]), ["Names", "number"]];
  // Without locations, a bar shows the size of its application.
  const largest = applications.reduce((most, { providers }) => Math.max(most, total(providers)), 1);
  const gauge = (counts) => (hasLocations ? meter(counts) : make("div", { style: `width: ${Math.ceil((100 * total(counts)) / largest)}%` }, bar(counts)));
  const cells = ({ name, providers, names, problems }) => [
    make("th", { scope: "row" }, link("application", name), problems && [" ", badge("bad", some(problems, "problem"))]),
    cell(total(providers) ? gauge(providers) : dim(isComplete ? "Only a consumer" : "Unknown")),
    columns.map(([label, location]) => number(label, providers[location])),
    number("Names", names),
  ];
  const filters = hasLocations && make("div", { class: "filters", role: "group", "aria-label": "Progress" }, buttons);
  return card("applications", "Applications", filters, table("applications", headings, applications.filter(FILTERS[hasLocations ? filter : "All"]), 500, cells));
}

const meter = (counts) => make("div", { class: "meter" }, bar(counts), dim(counts.unknown === 0 && percent(counts)));

// The page of an application, a name, a Service or an address

function details(data) {
  const { kind, name, status } = data;
  const trail = make("nav", { "aria-label": "Breadcrumb" }, make("a", { href: "#/" }, "Overview"), dim(` / ${KINDS[kind]}`));
  if (!data.found) {
    const absent = kind === "service" ? sentence(`No name in the registry is known to belong to this Service. \`zoobridge explain ${name}\` shows what it requests.`) : "It is not in the registry.";
    return [trail, heading(wrapped(name)), make("section", { class: "card" }, empty(data.hasAllProviders ? absent : uncertain(status)))];
  }
  const owners = kind === "application" ? [] : data.applications.map((application, index) => [index ? ", " : "Application ", link("application", application)]);
  const directories = kind === "name" ? data.names[0].directories.map((path, index) => [(index || owners.length) && " · ", wrapped(path)]) : [];
  const nameCells = (row) => [cell(link("name", row.name)), make("td", { class: "wide" }, total(row.providers) && meter(row.providers))];
  return [
    trail,
    heading(wrapped(name), owners, directories),
    total(data.counts) && progress(data.counts),
    problems(data.problems),
    providerTable(data),
    calls(data),
    kind !== "name" && data.names.length && card("names", "Provides", dim(some(data.names.length, "name")), table("names", [], data.names, 8, nameCells)),
    make("div", { class: "columns" }, services(data), recentChanges(data.history)),
  ];
}

function providerTable({ providers, hasAllProviders, status }) {
  const cells = ({ address, location, pod, ready, reason, parameters }) => [
    cell(location ? link("address", address) : make("span", { class: "address" }, address)),
    make("td", { class: "inline" }, location ? key(location, LOCATIONS[location]) : key("none", "Not registered")),
    make("td", { class: "inline" }, ready ? badge("good", "Ready") : badge("bad", "Not ready")),
    make("td", { class: !pod && "zero" }, pod ? wrapped(pod) : "–"),
    cell(sentence(capitalized(reason)), parameters.map((text) => make("small", {}, text))),
  ];
  if (!providers.length) return card("providers", "Providers", null, empty(hasAllProviders ? "No provider is registered." : uncertain(status)));
  const ready = `${count(providers.filter((provider) => provider.ready).length)} of ${some(providers.length, "address", "addresses")} ready`;
  const rows = table("providers", ["Address", "Location", "State", "Pod", "Reason"], providers, 12, cells);
  return card("providers", "Providers", dim(ready, !hasAllProviders && "; there may be others"), rows);
}

function calls({ name, counts, status, calls: { callers, callees, unknown, hostsOutside } }) {
  const label = (text) => make("span", { title: text }, /^([a-z]\w*\.)+[A-Z]/.test(text) ? text.replace(/^([a-z]\w*\.)+/, "") : text);
  const node = (neighbour) =>
    make(
      "a",
      { class: neighbour.missing ? "node missing" : "node", href: href(neighbour.kind, neighbour.name) },
      label(neighbour.name),
      neighbour.kind === "name" ? make("small", {}, neighbour.missing ? "No provider" : "Providers unknown") : bar(neighbour.providers),
    );
  const side = (id, title, neighbours) => {
    const [shown, more] = limited(id, neighbours, 5);
    const nodes = shown.length ? [shown.map(node), more] : make("div", { class: "node none" }, status.hasAllNames ? "None registered" : "Unknown");
    return [make("h3", { class: id }, title), make("div", { id, class: "side" }, nodes), edges(id, shown.length + (more ? 1 : 0))];
  };
  const subject = make("div", { class: "node subject" }, label(name), bar(counts));
  const diagram = make("div", { class: "diagram" }, side("callers", "Called by", callers), subject, side("callees", "Calls", callees));
  const aside = hostsOutside ? key("outside", `Called from ${some(hostsOutside, "host")} outside the cluster`) : "From the registrations of consumers";
  return card("calls", "Dependencies", dim(aside), diagram, unknown.length && make("ul", { class: "notes" }, unknown.map((text) => make("li", {}, text))));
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
  const cells = ({ name, imported, ready }) => [
    cell(link("service", name), make("small", {}, imported ? "Imported from the registry" : "Source of published pods")),
    make("td", { class: "number" }, ready !== null && badge(ready ? "good" : "bad", `${count(ready)} ready`)),
  ];
  return card("services", "Kubernetes Services", null, data.services.length ? table("services", [], data.services, 6, cells) : empty("None is known."));
}

function recentChanges(lines) {
  const cells = ({ timeMs, address, what }) => {
    const time = new Date(timeMs);
    const isToday = time.toDateString() === new Date().toDateString();
    const text = time.toLocaleString("en", { hourCycle: "h23", timeStyle: "medium", dateStyle: isToday ? undefined : "medium" });
    return [make("td", { class: "inline" }, make("time", { class: "dim", datetime: time.toISOString() }, text)), make("td", { class: "inline address" }, address), cell(capitalized(what))];
  };
  return card("history", "Recent history", null, lines.length ? table("history", [], lines, 6, cells) : empty("No change has been seen."));
}

// Search

function results({ matches, truncated, status }, text) {
  const cells = ({ kind, name, application }) => [cell(badge("", KINDS[kind])), cell(link(kind, name)), cell(dim(application))];
  const title = truncated ? `The first ${count(matches.length)} matches` : some(matches.length, "match", "matches");
  const rows = matches.length ? table("matches", [], matches, Infinity, cells) : empty(status.hasAllNames ? "Nothing matches." : uncertain(status));
  return [heading(["Search for “", make("bdi", {}, text), "”"]), card("matches", title, matches.length && dim("Enter opens the first"), rows)];
}

// Navigation

function route() {
  const [, kind, encoded] = location.hash.match(/^#\/(\w+)\/(.+)$/) ?? [];
  // Unlike decodeURIComponent, this accepts any text.
  const name = new URLSearchParams(`name=${encoded}`).get("name");
  if (kind === "search") return { kind, name, render: results, url: `search.json?${new URLSearchParams({ find: name })}` };
  if (Object.hasOwn(KINDS, kind)) return { kind, name, render: details, url: `details.json?${new URLSearchParams({ kind, name })}` };
  return { name: "Overview", render: overview, url: "overview.json" };
}

// Whether Enter was pressed, and the results have not arrived yet.
let opensFirstMatch = false;

function show(data) {
  const { name, render, url } = shownRoute;
  const { state, cluster, zookeeper } = data.status;
  if (opensFirstMatch && data.matches?.length) location.hash = href(data.matches[0].kind, data.matches[0].name);
  opensFirstMatch = false;
  become(at("page"), make("main", { id: "page", class: state }, notices(data.status), render(data, name)));
  const news = { connecting: ["Connecting …", "warning"], reading: [`Reading, ${data.status.percent}%`, "warning"], current: ["Live", "good"], unavailable: ["Unavailable", "bad"] };
  announce(...news[state]);
  at("cluster").textContent = cluster;
  at("source").textContent = `ZooKeeper ${zookeeper}`;
  at("json").href = url;
  document.title = `${name} – zoobridge`;
  return state === "current" ? 1500 : 500;
}

function syncSearchField() {
  const { kind, name } = route();
  at("find").value = kind === "search" ? name : "";
}

let shownRoute;
const refresh = poll(() => (shownRoute = route()).url, show);
syncSearchField();

addEventListener("hashchange", () => {
  expanded.clear();
  syncSearchField();
  scrollTo(0, 0);
  refresh();
});
at("find").addEventListener("input", () => {
  const text = at("find").value.trim();
  // One search is one entry of the browser's history.
  history[route().kind === "search" ? "replaceState" : "pushState"](null, "", text ? href("search", text) : "#/");
  refresh();
});
addEventListener("keydown", (event) => {
  const isSearching = event.target === at("find");
  if (event.key === "/" && !isSearching) {
    event.preventDefault();
    at("find").select();
  } else if (event.key === "Enter" && isSearching && !event.isComposing) {
    opensFirstMatch = true;
    refresh();
  }
});
at("page").addEventListener("click", ({ target }) => {
  const button = target.closest("button");
  if (!button) return;
  filter = button.dataset.filter ?? filter;
  expanded.add(button.dataset.expand);
  refresh();
});
