// The overview. Its filters and its order are in the URL, as in #/?namespace=shop&sort=-outside.
import { download } from "./csv.js";
import { some, t } from "./language.js";
import { badge, bar, card, cell, dim, empty, heading, inPods, link, meter, problems, progress, sum, table, total, uncertain, unread } from "./parts.js";
import { count, make, sentence } from "./shared.js";

const hosts = (row) => sum([row.providers, row.consumers]);
const STAGES = [
  ["", "All", () => true],
  ["not-started", "Not started", (counts) => counts.outside > 0 && inPods(counts) === 0],
  ["moving", "Moving", (counts) => counts.outside > 0 && inPods(counts) > 0],
  ["moved", "Moved", (counts) => inPods(counts) > 0 && inPods(counts) === total(counts)],
];
const GROUPS = [
  ["namespace", "All namespaces", (row) => row.namespaces],
  ["owner", "All owners", (row) => row.owners],
];
const COLUMNS = {
  application: ["Application", (row) => row.name],
  progress: ["Providers", ({ providers }) => (total(providers) ? inPods(providers) / total(providers) : -1)],
  published: ["Published", (row) => row.providers.published],
  selfRegistered: ["Self-registered", (row) => row.providers.selfRegistered],
  outside: ["Outside", (row) => row.providers.outside],
  unknown: ["Unknown", (row) => row.providers.unknown],
  consumersOutside: ["Consuming outside", (row) => row.consumers.outside],
  callersOutside: ["Callers outside", (row) => row.callersOutside],
  names: ["Names", (row) => row.names],
};
const NUMBERS = Object.keys(COLUMNS).slice(2);

const query = () => new URLSearchParams(location.hash.replace(/^[^?]*/, ""));
export const option = (name) => query().get(name) ?? "";

export function setOption(name, value) {
  const options = query();
  if (value) options.set(name, value);
  else options.delete(name);
  history.pushState(null, "", `#/?${options}`.replace(/\?$/, ""));
}

function ofGroups(applications) {
  const chosen = GROUPS.map(([name, , values]) => [option(name), values]);
  return applications.filter((row) => chosen.every(([value, values]) => !value || values(row).includes(value)));
}

function shownRows(applications) {
  const [, , isAtStage] = STAGES.find(([name]) => name === option("stage")) ?? STAGES[0];
  const rows = ofGroups(applications).filter((row) => isAtStage(hosts(row)));
  const column = option("sort").replace(/^-/, "");
  if (!Object.hasOwn(COLUMNS, column)) return rows.sort((one, other) => !(one.problems + one.unpublished) - !(other.problems + other.unpublished));
  const [, value] = COLUMNS[column];
  const direction = option("sort") === column ? 1 : -1;
  return rows.sort((one, other) => direction * ((value(one) > value(other)) - (value(one) < value(other))));
}

export function downloadTable({ applications }) {
  const line = (row) => [row.name, row.namespaces.join(" "), row.owners.join(" "), ...NUMBERS.map((name) => COLUMNS[name][1](row)), row.consumers.unknown, row.unpublished, row.problems];
  download("applications.csv", [["application", "namespaces", "owners", ...NUMBERS, "consumersUnknown", "unpublished", "problems"], ...shownRows(applications).map(line)]);
}

export function overview(data) {
  const { status, applications } = data;
  const rows = ofGroups(applications);
  const names = new Set(rows.map((row) => row.name));
  const isFiltered = GROUPS.some(([name]) => option(name));
  const isRelevant = (problem) => !isFiltered || problem.applications.some((name) => names.has(name)) || problem.namespaces.includes(option("namespace"));
  const all = some(applications.length, "application");
  const sizes = isFiltered ? t("{0} of {1}", count(rows.length), all) : [all, some(data.names, "name"), some(data.registrations, "registration")].join(" · ");
  const isComplete = status.hasAllNames && !data.problems.some(({ reason }) => reason === "Unreadable");
  const nothing = [
    make("strong", {}, t("Nothing is registered.")),
    sentence(t("Applications appear here as they register. If yours use another root, add it with an option such as `--root dubbo=/prod`.")),
  ];
  const providers = sum(rows.map((row) => row.providers));
  const consumers = sum(rows.map((row) => row.consumers));
  const title = heading(t("Overview"), applications.length && (status.state === "reading" ? t("{0} so far", sizes) : sizes));
  return [
    make("div", { class: "top" }, title, make("div", { class: "controls" }, GROUPS.map((group) => choice(applications, group)))),
    total(providers) && progress(providers, consumers.outside && t("Consumers outside the cluster: {0} of {1}", count(consumers.outside), count(total(consumers)))),
    unread(status),
    problems(data.problems.filter(isRelevant)),
    applications.length ? applicationTable(data, isComplete) : card("applications", t("Applications"), null, empty(isComplete ? nothing : uncertain(status))),
  ];
}

function choice(applications, [name, label, values]) {
  const all = [...new Set([option(name), ...applications.flatMap(values)])].filter(Boolean).sort();
  return all.length && make("select", { name, "aria-label": t(label) }, new Option(t(label), ""), all.map((value) => new Option(value, value)));
}

const optionButton = (name, value, attributes, ...children) => make("button", { type: "button", name, value, ...attributes }, children);

function sortingHead(name, kind) {
  const orders = name === "application" ? [name, `-${name}`] : [`-${name}`, name];
  const order = orders.includes(option("sort")) && (option("sort") === name ? "ascending" : "descending");
  return make("th", { scope: "col", class: kind, "aria-sort": order }, optionButton("sort", orders[option("sort") === orders[0] ? 1 : 0], {}, t(COLUMNS[name][0])));
}

function applicationTable(data, isComplete) {
  const { applications } = data;
  const hasLocations = hosts(data).unknown < total(hosts(data));
  const counts = ofGroups(applications).map(hosts);
  const stages = STAGES.map(([name, label, test]) => optionButton("stage", name, { "aria-pressed": String(name === option("stage")) }, `${t(label)} `, dim(count(counts.filter(test).length))));
  const columns = NUMBERS.filter((name) => (name === "unknown" ? data.providers.unknown : hasLocations || name === "names"));
  const headings = [sortingHead("application"), sortingHead("progress", "gauge"), ...columns.map((name) => sortingHead(name, "number"))];
  // Without locations, a bar shows the size of its application.
  const largest = applications.reduce((most, { providers }) => Math.max(most, total(providers)), 1);
  const gauge = (providers) => (hasLocations ? meter(providers) : make("div", { style: `width: ${Math.ceil((100 * total(providers)) / largest)}%` }, bar(providers)));
  const withoutProviders = (row) => (!isComplete ? t("Unknown") : total(row.consumers) && !row.unpublished ? t("Only a consumer") : t("No provider"));
  const number = (label, value) => make("td", { class: value ? "number" : "number zero", "data-label": t(label) }, value ? count(value) : "–");
  const cells = (row) => [
    make(
      "th",
      { scope: "row" },
      link("application", row.name),
      row.problems && [" ", badge("bad", some(row.problems, "problem"))],
      row.unpublished && [" ", badge("warning", t("{0} not published", some(row.unpublished, "pod")))],
    ),
    cell(total(row.providers) ? gauge(row.providers) : dim(withoutProviders(row))),
    columns.map((name) => number(COLUMNS[name][0], COLUMNS[name][1](row))),
  ];
  const filters = (hasLocations || option("stage")) && make("div", { class: "filters", role: "group", "aria-label": t("Progress") }, stages);
  const controls = make("div", { class: "controls" }, filters, make("button", { type: "button", id: "csv", disabled: data.status.state !== "current" }, t("Download CSV")));
  const rows = shownRows(applications);
  return card("applications", t("Applications"), controls, rows.length ? table("applications", headings, rows, 500, cells) : empty(t("Nothing matches.")));
}
