#!/usr/bin/env node
// A worker for several machines, of which one works at a time. It follows Clients/README.md, and needs only Node 18.
import fs from "node:fs";
import http from "node:http";
import https from "node:https";
import os from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

const text = (value) => ({ type: "string", default: value });
const { values: options } = parseArgs({ options: {
  endpoints: text(process.env.LATCHCTL_ENDPOINTS || ""),
  tls: text(process.env.LATCHCTL_TLS || ""),
  name: text(`${os.hostname()}-${process.pid}`),
  latch: text("node-worker"),
  ttl: text("5"),
} });
const file = (name) => fs.readFileSync(`${options.tls}/${name}`);
const isListed = options.tls && fs.existsSync(`${options.tls}/endpoints`);
options.endpoints ||= isListed ? `${file("endpoints")}`.replace(/#.*/g, "") : "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403";
const endpoints = options.endpoints.split(/[\s,]+/).filter(Boolean).map((one) => one.replace(/^\w+:\/\/|\/$/g, ""));
const ttl = Math.round(options.ttl * 1000);
if (!(ttl >= 1000 && ttl <= 86_400_000)) throw new Error("--ttl takes seconds, from 1 to 86400");

// On Linux, performance.now() stands still while the machine sleeps.
const now = () => (process.platform === "linux" ? os.uptime() * 1000 : performance.now());
let isStopping = false, isMixed = false, favourite = 0;
const stopped = new Promise((stop) => process.once("SIGINT", stop).once("SIGTERM", stop)).then(() => (isStopping = true));

/** Your work. It must ask the grant before each step, and send the token with each write. */
async function work(grant) {
  while (grant.isValid() && !grant.isDraining && !isStopping) {
    console.log(`${grant.token} ${options.name} works`);
    await sleep(100);
  }
  console.log(`${grant.token} ${options.name} stops`);
}

/** Makes one try, on a new connection, so a balancer may choose another node. A failure has `message`. */
async function post(endpoint, method, body, identity, timeoutMs) {
  try {
    const tls = options.tls && { ca: file("ca.crt"), cert: file("tls.crt"), key: file("tls.key") };
    const headers = { "content-type": "application/json", ...(identity && { "latchd-identity": identity }) };
    const settings = { method: "POST", headers, agent: false, signal: AbortSignal.timeout(timeoutMs), ...tls };
    const url = `${tls ? "https" : "http"}://${endpoint}/latchd.v1.LatchService/${method}`, sent = now();
    const response = await new Promise((resolve, reject) =>
      (tls ? https : http).request(url, settings, resolve).on("error", reject).end(JSON.stringify(body)));
    const answer = JSON.parse(Buffer.concat(await response.toArray()));
    if (response.statusCode === 200) return { ...answer, sent };
    const { "trailer-latchd-reason": reason, "trailer-latchd-retry-after-ms": retryMs } = response.headers;
    const isFinal = reason !== undefined && reason !== "other-cluster" && retryMs === undefined;
    return { message: `${endpoint}: ${answer.message}`, reason, retryMs, isFinal };
  } catch (error) {
    return { message: `${endpoint}: ${error.message}` };
  }
}

/** Tries node after node for one TTL. A late try stays open beside the next, and the first answer wins. */
async function call(lease, method, body) {
  const lateMs = (body.pollMs ?? 0) + Math.min(ttl / 20, 1000), limit = now() + ttl;
  let settle, last = { message: "no node answers" };
  const settled = new Promise((resolve) => (settle = resolve));
  for (let node = favourite; now() < limit && !lease.isOver; node = (node + 1) % endpoints.length) {
    // A starved process waits longer, or new handshakes would leave it no time for the answers.
    const due = now() + lateMs, late = sleep(lateMs).then(() => sleep(Math.min(4 * Math.max(now() - due, 0), ttl / 5)));
    const attempt = post(endpoints[node], method, body, lease.identity, ttl).then((answer) => {
      if (!answer.message || answer.isFinal) return settle({ ...answer, node });
      last = answer;
      return sleep(Number(answer.retryMs ?? 50));
    });
    const answer = await Promise.race([settled, attempt, late]);
    if (answer?.message) throw answer;
    favourite = answer?.node ?? favourite;
    if (answer) return answer;
  }
  throw last;
}

/** Returns the identity of the endpoints, unless they belong to two clusters. */
async function identify() {
  const { identity, sent } = await call({}, "Identify", {});
  const waitMs = Math.ceil(Math.min(ttl / 5, 10_000)), body = { identity, withinMs: Math.ceil(now() - sent) + waitMs };
  const answers = await Promise.all(endpoints.map((endpoint) => post(endpoint, "Identify", body, "", waitMs)));
  const other = answers.find((answer) => answer.reason === "other-cluster");
  isMixed = other !== undefined && other.retryMs === undefined;
  if (other) throw other;
  return identity;
}

// An endpoint may have been silent at first.
setInterval(() => identify().catch(() => {}), ttl);

async function renew(lease, grants) {
  const answer = await call(lease, "Renew", { leaseId: lease.id, grants });
  lease.identity = answer.identity;
  return answer;
}

/** Waits in the queue. Returns the token, as a string, or nothing if the place is lost. */
async function queue(lease) {
  const latch = { namespace: "default", name: options.latch }, pollMs = Math.round(Math.min(ttl / 4, 5000));
  const acquire = { leaseId: lease.id, requestId: 1, latch, participant: options.name, keepsGrant: true };
  for (;;) {
    const place = await call(lease, "PollAcquire", { acquire, pollMs });
    if (place.state !== "ACQUIRE_STATE_QUEUED") return place.fencingToken;
  }
}

/** Works under a grant, and renews it often enough to hear of a drain. Returns whether the work has ended well. */
async function hold(lease, token) {
  let deadline;
  const grant = { token, isDraining: false, isValid: () => now() < deadline - Math.min(ttl / 20, 250) };
  async function confirm() {
    const { grants: [verdict], sent, validForMs } = await renew(lease, [{ requestId: 1, fencingToken: token }]);
    // A late answer revives nothing.
    const isLost = verdict.state === "GRANT_STATE_GONE" || isMixed || (deadline !== undefined && !grant.isValid());
    deadline = isLost ? -Infinity : sent + Number(validForMs);
    const due = sent + Math.min(ttl / 3, ttl < 5000 ? 500 : 1000);
    grant.isDraining ||= verdict.state === "GRANT_STATE_DRAINING";
    lease.rejoinMs = verdict.rejoinAfterMs ?? lease.rejoinMs;
    if (grant.isValid()) sleep(Math.max(due - now(), 0)).then(confirm).catch(() => (deadline = -Infinity));
  }
  await confirm();
  await work(grant);
  return grant.isValid() && !grant.isDraining && !isStopping;
}

// Each term has a lease of its own. If its release fails, the latch passes on when that lease expires.
while (!isStopping) {
  const lease = { rejoinMs: 1000 };
  let hasEndedWell = false;
  async function join() {
    lease.identity = await identify();
    lease.id = (await call(lease, "GrantLease", { ttlMs: ttl })).leaseId;
    const renewing = setInterval(() => renew(lease, []).catch(() => {}), ttl / 3);
    return queue(lease).finally(() => clearInterval(renewing));
  }
  try {
    const token = await Promise.race([join(), stopped]);
    if (token && !isStopping) hasEndedWell = await hold(lease, token);
  } catch (failure) {
    console.error(`worker: ${failure.message}`);
    if (failure instanceof Error || ["invalid", "denied"].includes(failure.reason)) [process.exitCode, isStopping] = [1, true];
  }
  const release = { leaseId: lease.id, requestId: 1, abandoned: !hasEndedWell };
  if (lease.id) await call(lease, "Release", release).catch((failure) => console.error(`worker: ${failure.message}`));
  lease.isOver = true;
  if (!isStopping) await Promise.race([sleep(lease.rejoinMs * (1 + Math.random())), stopped]);
}
process.exit();
