// The status page of a replica.
import { announce, at, become, count, make, notice, poll, sentence, some, wrapped } from "./shared.js";

const PERIOD_MS = 2000;
const MAX_VERDICTS = 5;
const DASHBOARD = "To see all providers and their callers, run `zoobridge dashboard` on your own machine.";
const time = (ms) => (ms < 1000 ? `${Math.round(ms * 10) / 10} ms` : `${Math.round(ms / 100) / 10} s`);

const fact = (what, value, isBad) => make("div", { class: "card" }, make("dt", {}, what), make("dd", { class: isBad && "bad" }, value));

function facts(ensemble) {
  const { leads, leading, sessions, missing, lag, services, znodes, imports, skipped, withoutEndpoints, apiUnavailable } = ensemble;
  const all = [fact("Leader", leading ? `${leads} (this replica)` : leads ?? "unknown", !leads)];
  if (sessions) {
    const connected = sessions.filter((session) => session.connected).length;
    const took = lag.p99Ms === null ? "" : `; 99% of ${some(lag.changes, "change")} took up to ${time(lag.p99Ms)}`;
    const isUnknown = apiUnavailable || connected < sessions.length;
    all.push(
      fact("Published", `${some(services, "Service")}, ${some(znodes, "znode")}`),
      fact("Missing in ZooKeeper", isUnknown ? "unknown" : some(missing, "endpoint"), isUnknown || missing > 0),
      fact("Lag", (lag.waitingMs === null ? "nothing pending" : `a change pending for ${time(lag.waitingMs)}`) + took),
      fact("ZooKeeper sessions", `${connected} of ${sessions.length} connected`, connected < sessions.length),
    );
    if (withoutEndpoints) all.push(fact("Without ready endpoints", some(withoutEndpoints, "Service"), true));
    if (skipped) all.push(fact("Unreadable", some(skipped, "object"), true));
  }
  if (leading && imports) {
    const { known, stale, pending, refusedInstances } = imports;
    const state = stale ? ", ZooKeeper unavailable" : known ? "" : ", not synced yet";
    const refused = imports.refused + refusedInstances;
    const made = `${some(imports.imported, "Service")} with ${some(imports.endpoints, "endpoint")}`;
    const value = `${made}, ${count(refused)} refused, ${count(pending)} pending${state}`;
    all.push(fact("Imported", value, stale || refused > 0));
  }
  return make("dl", { class: "facts" }, all);
}

function publication({ format, view, name, directory, ready, published, selfRegistered, because }) {
  const notes = [...because];
  if (selfRegistered) notes.push(`${some(selfRegistered, "endpoint")} self-registered`);
  const what = [`${view ? `${view}.` : ""}${format} `, ...wrapped(name), make("div", { class: "dim" }, wrapped(directory ?? "no directory"))];
  const isEmpty = ready + published + selfRegistered === 0;
  if (isEmpty) what.push(make("div", { class: "bad" }, "No ready endpoints"));
  const few = published + selfRegistered < ready;
  return [
    make("td", {}, what, notes.map((note) => make("div", { class: "dim" }, note))),
    make("td", { class: `number ${isEmpty ? "bad" : ""}`, "data-label": "Ready" }, count(ready)),
    make("td", { class: `number ${few ? "bad" : ""}`, "data-label": "Published" }, count(published)),
  ];
}

function service({ service, publications, refusals }, warnings) {
  const refused = refusals.map(({ reason, message }) => [
    make("td", { colspan: "3" }, make("strong", { class: warnings.includes(reason) ? "warning" : "bad" }, `${reason}: `), message),
  ]);
  const rows = [...publications.map(publication), ...refused];
  const name = make("th", { scope: "rowgroup", rowspan: String(rows.length) }, wrapped(service));
  return make("tbody", {}, rows.map((cells, index) => make("tr", {}, index ? [] : name, cells)));
}

function services({ list, found, refusals, warnings }, sought) {
  const button = (reason) => [make("button", { type: "button", "data-find": reason }, `${reason} ${count(refusals[reason])}`), " "];
  const buttons = (label, reasons) => reasons.length && make("p", {}, `${label}: `, reasons.map(button));
  const shown = list.length < found ? `The first ${count(list.length)} of ${some(found, "Service")}` : some(found, "Service");
  const heads = [["Service"], ["Published as"], ["Ready", "number"], ["Published", "number"]];
  const table = make(
    "table",
    {},
    make("caption", {}, `${shown}${sought && ` matching “${sought}”`}; those with problems first`),
    make("thead", {}, make("tr", {}, heads.map(([text, name]) => make("th", { scope: "col", class: name }, text)))),
    list.filter(({ publications, refusals }) => publications.length + refusals.length).map((one) => service(one, warnings)),
  );
  const refused = Object.keys(refusals).filter((reason) => !warnings.includes(reason));
  return [buttons("Refused", refused), buttons("Warnings", warnings), make("div", { class: "card" }, table)];
}

function verdicts({ notServed }) {
  const all = Object.entries(notServed);
  const shown = all.slice(0, MAX_VERDICTS).map(([service, verdict]) => notice("bad", make("strong", {}, `${service} is not served:`), ` ${verdict}.`));
  return [shown, all.length > MAX_VERDICTS && notice("bad", sentence(`${some(all.length - MAX_VERDICTS, "further Service")} not served; \`zoobridge status\` has them.`))];
}

// The name of a replica is `POD_ID`.
function standby({ leads }) {
  const remedy = leads ? `${leads} leads; forward the port to \`pod/${leads.replace(/_[^_]*$/, "")}\` instead.` : "No leader is known.";
  return notice(leads ? "warning" : "bad", make("strong", {}, "This replica is a standby, so it knows of no outage, hold or missing endpoint."), " ", sentence(remedy));
}

// The header says whether the page can be trusted.
function news(ensembles) {
  if (ensembles.some(({ apiUnavailable }) => apiUnavailable)) return ["Out of date", "bad"];
  if (ensembles.some(({ trouble }) => trouble)) return ["Not ready", "bad"];
  return ensembles.every(({ leading }) => leading) ? ["Live", "good"] : ["Standby", "warning"];
}

function show(status) {
  const sought = at("find").value.trim();
  const { cluster, replica, version, ensembles } = status;
  const parts = ensembles.map((ensemble) => {
    const { name, zookeeper, trouble, leading, apiUnavailable, holds, kept = [] } = ensemble;
    return make(
      "section",
      { class: apiUnavailable && "stale" },
      make("h2", {}, ensembles.length > 1 ? `Ensemble ${name} ` : "", make("span", { class: "dim" }, `ZooKeeper ${zookeeper}`)),
      apiUnavailable && notice("bad", make("strong", {}, "The API server does not answer."), " The bridge notices no change of pods, and deletes no znode. Anything below may be out of date."),
      verdicts(ensemble),
      trouble ? notice("bad", `Not ready: ${trouble}.`) : "",
      holds.map(({ cause, remedy }) => notice("bad", sentence(`Deletions are held because ${cause}: ${remedy}.`))),
      kept.map(({ reason, znodes, services, because, until }) =>
        notice("warning", `${some(znodes, "znode")} kept (${reason}): ${because}; it ends when ${until}. Services include ${services.join(", ")}.`),
      ),
      !leading && standby(ensemble),
      facts(ensemble),
      ensemble.list ? services(ensemble, sought) : [],
      make("p", { class: "dim" }, sentence(DASHBOARD)),
    );
  });
  become(at("ensembles"), make("main", { id: "ensembles" }, parts));
  at("cluster").textContent = cluster;
  at("replica").textContent = `${replica}, zoobridge ${version}`;
  const missing = ensembles.reduce((sum, ensemble) => sum + (ensemble.missing ?? 0), 0);
  document.title = `${missing ? `${some(missing, "endpoint")} missing – ` : ""}zoobridge ${cluster}`;
  announce(...news(ensembles));
  return PERIOD_MS;
}

const refresh = poll(() => `status.json?find=${encodeURIComponent(at("find").value.trim())}`, show);

// The leader answers each search, so typing waits for a pause.
let typing;
at("find").addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(refresh, 150);
});
at("ensembles").addEventListener("click", ({ target }) => {
  const reason = target.dataset.find;
  if (!reason) return;
  at("find").value = at("find").value === reason ? "" : reason;
  refresh();
});
