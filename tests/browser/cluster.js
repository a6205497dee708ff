//! An HTTP API client for setting up and inspecting the test clusters.

/** Timeout for any single step, in milliseconds. Generous, for busy machines. */
export const TIMEOUT_MS = 30_000;

export class Cluster {
  #address;

  /** @param {string} name The cluster's peer name. @param {string} datacenter @param {string | undefined} address @param {string} [token] */
  constructor(name, datacenter, address, token = "") {
    this.name = name;
    this.datacenter = datacenter;
    this.#address = address;
    this.token = token;
  }

  /** Checked on use, so that a script with clusters of its own can import the shared steps. */
  get address() {
    if (!this.#address) throw new Error("run these tests with `cargo xtask browser`");
    return this.#address;
  }

  /** Returns the URL of a UI page. @param {string} path */
  page(path) {
    return `${this.address}/ui/${this.datacenter}/${path}`;
  }

  /**
   * Sends an API request and throws if it fails.
   * @param {string} method
   * @param {string} path
   * @param {unknown} [body]
   */
  async request(method, path, body) {
    const headers = { "X-Consul-Token": this.token };
    const response = await fetch(this.address + path, { method, headers, body: body === undefined ? undefined : JSON.stringify(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text ? JSON.parse(text) : null;
  }

  /**
   * Registers an instance with a TTL check.
   * @param {string} service
   * @param {number} port
   */
  async register(service, port) {
    const Check = { TTL: "10m", Status: "passing" };
    await this.request("PUT", "/v1/agent/service/register", { Name: service, ID: service, Port: port, Check });
  }

  /** @param {string} service @param {"pass" | "warn" | "fail"} verb */
  async report(service, verb) {
    await this.request("PUT", `/v1/agent/check/${verb}/service:${service}`);
  }

  /**
   * Polls a path until the response satisfies the predicate.
   * @param {string} path
   * @param {(response: any) => boolean} predicate
   */
  async waitFor(path, predicate) {
    const deadline = Date.now() + TIMEOUT_MS;
    for (;;) {
      const response = await this.request("GET", path);
      if (predicate(response)) return response;
      if (Date.now() > deadline) throw new Error(`${path} still returns ${JSON.stringify(response)}`);
    }
  }
}

export const first = new Cluster("cluster-01", "dc1", process.env.CLUSTER_01);
export const second = new Cluster("cluster-02", "dc2", process.env.CLUSTER_02);
/** A cluster with ACLs enabled. Its `token` is a management token. */
export const aclCluster = new Cluster("cluster-03", "dc3", process.env.CLUSTER_03, process.env.CLUSTER_03_TOKEN);
