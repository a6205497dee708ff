// @ts-check
// Request and error rates for the topology pages, from Prometheus through the agent's metrics proxy.
// Envoy and the built-in proxy use the same metric names. A call without a series shows "No data".

const QUERY_PATH = "/v1/internal/ui/metrics-proxy/api/v1/query";
const WINDOW = "2m";
const INTERVAL_MS = 10_000;
/** Services per query, which bounds the length of the URL. */
const BATCH = 40;

/** @typedef {(path: string, options?: RequestInit) => Promise<Response>} Fetch */
/** @typedef {{ metric: Record<string, string>, value: [number, string] }} Sample */
/** @typedef {{ requests: Sample[], connections: Sample[], failures: Sample[] }} Samples */

/**
 * Returns the destination of a series as `PEER/NAMESPACE/SERVICE`, or the name of a cluster that is no service.
 * @param {Record<string, string>} labels
 */
function destination(labels) {
  // Envoy shortens the cluster's name, and has the whole one in a tag.
  const name = labels.consul_destination_full_target ?? labels.envoy_cluster_name ?? "";
  const parts = name.toLowerCase().replace(/\.consul$/, "").replace(/^.*~/, "").split(".");
  if (parts.length < 5) return name;
  const [cluster, routing] = parts.splice(-3);
  if (routing === "external") return `${cluster}/${parts[1]}/${parts[0]}`;
  if (routing === "internal-v1") parts.pop();
  return `/${parts.at(-1)}/${parts.at(-2)}`;
}

/** @param {number} rate */
const format = (rate) => (rate >= 1000 ? `${(rate / 1000).toFixed(1)}k` : rate > 0 && rate < 0.01 ? "<0.01" : String(Number(rate.toPrecision(rate < 100 ? 2 : 3))));

/**
 * Describes the rates of one call. `short` has only its worst figure. Returns null if it has no series.
 * @param {Samples} samples The series of the call's source and destination.
 * @param {string} namespace
 */
function describe(samples, namespace) {
  // The built-in proxy has no label for its namespace.
  const own = (/** @type {Sample[]} */ list) => list.filter(({ metric }) => (metric.consul_source_namespace ?? namespace) === namespace);
  const sum = (/** @type {Sample[]} */ list) => list.reduce((total, { value }) => total + Number(value[1]), 0);
  const [requests, connections, failures] = [own(samples.requests), own(samples.connections), own(samples.failures)];
  const isHttp = requests.length > 0;
  if (!isHttp && !connections.length) return null;
  const total = sum(isHttp ? requests : connections);
  const rate = `${format(total)} ${isHttp ? "req" : "conn"}/s`;
  const share = (/** @type {string} */ digit) => {
    const percent = (100 * sum(requests.filter(({ metric }) => metric.envoy_response_code_class === digit))) / total;
    return percent > 0 ? `${percent < 1 ? "<1" : percent.toFixed(0)}% ${digit}xx` : "";
  };
  // A request that finds no instance has no response in the cluster's series, and a denied one has status 403.
  const [serverErrors, failed, clientErrors] = [share("5"), sum(failures) > 0 ? `${format(sum(failures))} failed/s` : "", share("4")];
  const problems = [serverErrors, failed, clientErrors].filter(Boolean);
  return {
    long: [rate, ...(problems.length || !isHttp || total === 0 ? problems : ["no errors"])].join(", "),
    short: problems.length ? `${format(total)}/s · ${problems[0]}` : rate,
    hasErrors: Boolean(serverErrors || failed),
  };
}

/**
 * Reads the series of these services' proxies, by source and destination. Throws a message for the user.
 * @param {Fetch} authFetch
 * @param {string[]} services
 * @param {string} datacenter
 */
async function read(authFetch, services, datacenter) {
  const anyOf = (/** @type {string[]} */ names) => JSON.stringify(names.map((name) => name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|"));
  const metrics = /** @type {const} */ ([
    ["requests", "envoy_cluster_upstream_rq_xx"],
    ["connections", "envoy_cluster_upstream_cx_total"],
    ["failures", "envoy_cluster_upstream_cx_connect_fail"],
    ["failures", "envoy_cluster_upstream_cx_none_healthy"],
  ]);
  const labels = "local_cluster,consul_source_namespace,envoy_cluster_name,consul_destination_full_target,envoy_response_code_class";
  /** @type {Map<string, Samples>} */
  const found = new Map();
  for (let start = 0; start < services.length; start += BATCH) {
    const filter = `local_cluster=~${anyOf(services.slice(start, start + BATCH))},consul_source_datacenter=~${anyOf([datacenter, ""])}`;
    const queries = metrics.map(async ([kind, metric]) => {
      const query = new URLSearchParams({ query: `sum by (${labels}) (rate(${metric}{${filter}}[${WINDOW}]))` });
      const response = await authFetch(`${QUERY_PATH}?${query}`, { signal: AbortSignal.timeout(INTERVAL_MS) });
      if (!response.ok) throw new Error(`${response.status} ${(await response.text()).slice(0, 300)}`);
      /** @type {Sample[] | undefined} */
      const result = (await response.json().catch(() => null))?.data?.result;
      if (!Array.isArray(result)) throw new Error("the backend's response is not a Prometheus result");
      for (const sample of result.filter(({ value }) => Number.isFinite(Number(value?.[1])))) {
        const key = JSON.stringify([sample.metric.local_cluster, destination(sample.metric)]);
        const samples = found.get(key) ?? { requests: [], connections: [], failures: [] };
        found.set(key, samples);
        samples[kind].push(sample);
      }
    });
    await Promise.all(queries);
  }
  return found;
}

/** @param {Fetch} authFetch @param {HTMLElement} note */
async function update(authFetch, note) {
  const cells = [...document.querySelectorAll("[data-rate]")].map((element) => {
    const [service, namespace, cluster] = JSON.parse(element.getAttribute("data-rate") ?? "[]");
    return { element, service, namespace, cluster };
  });
  /** @type {Map<string, Samples> | undefined} */
  let found;
  try {
    found = await read(authFetch, [...new Set(cells.map(({ service }) => service))], note.dataset.datacenter ?? "");
    note.textContent = "Rates from Prometheus are averages over 2 minutes, measured at the caller's proxy.";
  } catch (error) {
    note.textContent = `Rates from Prometheus are unknown: ${error instanceof Error ? error.message : error}`;
  }
  for (const { element, service, namespace, cluster } of cells) {
    const samples = found?.get(JSON.stringify([service, cluster]));
    const texts = samples && describe(samples, namespace);
    const missing = found ? "No data" : "Unknown";
    element.textContent = element.hasAttribute("data-short") ? (texts?.short ?? "") : (texts?.long ?? missing);
    element.toggleAttribute("data-errors", Boolean(texts?.hasErrors));
  }
}

let generation = 0;

/** Updates the rates until another page replaces this one. @param {{ authFetch: Fetch }} page */
export default async function start({ authFetch }) {
  const [own, body, requested] = [++generation, document.body, new WeakSet()];
  for (let dueAt = 0; own === generation && body === document.body; ) {
    const note = document.getElementById("rates");
    const isPaused = document.querySelector("[data-pause]")?.getAttribute("aria-pressed") === "true";
    // A live update or a search can add calls, which need not wait for the next interval.
    const added = [...document.querySelectorAll("[data-rate]")].filter((cell) => !requested.has(cell));
    if (note && !document.hidden && (dueAt === 0 || added.length > 0 || (!isPaused && Date.now() >= dueAt))) {
      added.forEach((cell) => requested.add(cell));
      await update(authFetch, note);
      dueAt = Date.now() + INTERVAL_MS;
    }
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
}
