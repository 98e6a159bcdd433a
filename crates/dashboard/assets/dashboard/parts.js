// The parts that several pages of the dashboard have.
import { some, t, translated } from "./language.js";
import { count, make, notice, sentence, wrapped } from "./shared.js";

export const KINDS = { application: "Application", name: "Name", service: "Service", address: "Address" };
// In the order of a bar, which fills from the left as a migration proceeds.
const TOTALS = { published: "Published pods", selfRegistered: "Self-registered pods", outside: "Outside the cluster", unknown: "Location unknown" };
const REASONS = { NoProvider: "No provider", NoReadyProvider: "None ready", NotImported: "Not imported", NotPublished: "Not published", Unreadable: "Unreadable" };

export const total = (counts) => inPods(counts) + counts.outside + counts.unknown;
export const inPods = (counts) => counts.published + counts.selfRegistered;
export const sum = (all) => Object.fromEntries(Object.keys(TOTALS).map((location) => [location, all.reduce((hosts, counts) => hosts + counts[location], 0)]));
const percent = (counts) => `${Math.floor((100 * inPods(counts)) / total(counts))}%`;

// The lists that are shown in full.
export const expanded = new Set();

export const href = (kind, name) => `#/${kind}/${encodeURIComponent(name)}`;
export const link = (kind, name) => make("a", { href: href(kind, name), class: kind }, kind === "address" ? name : wrapped(name));
export const dim = (...children) => make("span", { class: "dim" }, children);
export const badge = (tone, text) => make("span", { class: `badge ${tone}` }, text);
export const empty = (...children) => make("p", { class: "empty" }, children);
export const key = (location, text) => make("span", { class: `key ${location}` }, text);
export const cell = (...children) => make("td", {}, children);
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);
export const heading = (title, ...subtitle) => make("div", { class: "heading" }, make("h1", {}, title), make("p", { class: "dim" }, subtitle));
export const meter = (counts) => make("div", { class: "meter" }, bar(counts), dim(counts.unknown === 0 && percent(counts)));
export const notes = (texts) => texts.length && make("ul", { class: "notes" }, texts.map((text) => make("li", {}, sentence(text))));

// What to say in place of "there is none" while that is not known.
export const uncertain = ({ state }) => (["connecting", "reading"].includes(state) ? t("Reading the registry …") : t("Unknown, because the registry cannot be read completely."));

export function card(id, title, aside, ...children) {
  return make("section", { id, class: "card" }, make("div", { class: "title" }, make("h2", {}, title), aside), children);
}

// The first items of a list, and a button for the rest.
export function limited(id, items, limit) {
  if (expanded.has(id) || items.length <= limit + 1) return [items, null];
  return [items.slice(0, limit), make("button", { type: "button", class: "more", "data-expand": id }, t("Show all {0}", count(items.length)))];
}

// A heading is an English text, or a cell.
export function table(id, headings, items, limit, cells) {
  const [shown, more] = limited(id, items, limit);
  const heads = headings.map((head) => (typeof head === "string" ? make("th", { scope: "col" }, t(head)) : head));
  const rows = shown.map((item) => make("tr", {}, cells(item)));
  return [make("table", {}, heads.length && make("thead", {}, make("tr", {}, heads)), make("tbody", {}, rows)), more];
}

export function bar(counts) {
  const present = Object.keys(TOTALS).filter((location) => counts[location]);
  const label = present.map((location) => `${t(TOTALS[location])}: ${count(counts[location])}`).join(", ");
  const parts = present.map((location) => make("span", { class: location, style: `flex-grow: ${counts[location]}` }));
  return parts.length && make("div", { class: "bar", role: "img", "aria-label": label, title: label }, parts);
}

// `remark` says what the percentage leaves out.
export function progress(counts, remark) {
  const isKnown = counts.unknown === 0 || counts.outside > 0;
  const providers = some(total(counts), "provider");
  const headline = isKnown ? [make("strong", {}, percent(counts)), ` ${t("in pods")} `, dim(t("{0} of {1}", count(inPods(counts)), providers))] : make("strong", {}, providers);
  const locations = Object.keys(TOTALS).filter((location) => counts[location] || (isKnown && location !== "unknown"));
  const totals = locations.map((location) => make("div", {}, make("dt", {}, key(location, t(TOTALS[location]))), make("dd", {}, count(counts[location]))));
  return make("section", { id: "progress", class: "card" }, make("p", {}, headline), make("dl", {}, totals), bar(counts), remark && key("outside", remark));
}

export function problems(list) {
  const cells = ({ reason, name, message }) => [
    cell(badge(reason === "Unreadable" ? "warning" : "bad", t(REASONS[reason]))),
    cell(link("name", name)),
    cell(sentence(translated(message))),
  ];
  return list.length && card("problems", some(list.length, "problem"), null, table("problems", [], list, 4, cells));
}

function warning(text) {
  const [summary, cause] = text.split(/: (.+)/s);
  return notice("warning", cause ? [translated(`${summary}.`), make("small", {}, capitalized(cause))] : translated(summary));
}

export function notices({ state, zookeeper, error, warnings, bridgeLeads }) {
  const alarm = (title, ...rest) => notice("bad", make("strong", {}, title), " ", rest);
  return make(
    "div",
    { id: "notices" },
    state === "unavailable" && alarm(t("Cannot read ZooKeeper at {0}.", zookeeper), t("Anything below may be out of date. Retrying."), make("small", {}, capitalized(error))),
    bridgeLeads === false && alarm(t("No replica of the bridge leads."), t("Until one does, no pod is published or withdrawn, and imported Services do not change.")),
    warnings.map(warning),
  );
}

// What no figure includes.
export function unread({ unread: paths, unreadCount, hasOtherEnsembles }) {
  const listed = [...paths, ...(unreadCount > paths.length ? ["…"] : [])].join(", ");
  const texts = [
    unreadCount && t("Not read: {0}. Applications there are in no figure. Add a registry with `--root`, or with `dashboard.roots` in the chart.", listed),
    hasOtherEnsembles && t("Other ensembles of the bridge are not read."),
  ].filter(Boolean);
  return texts.length && notice("", sentence(texts.join(" ")));
}
