// The OAuth tokens of one KafkaJS client, which asks its provider at every login.
"use strict";

const { once } = require("node:events");
const http = require("node:http");
const { text } = require("node:stream/consumers");

/** The part of a token's lifetime after which it is replaced, as in Java's client and librdkafka. */
const REFRESH_FACTOR = 0.8;

/** KafkaJS logs in again 10 s before a token's end, and with the same token would do so for every request. */
const REFRESH_MARGIN_S = 15;

/**
 * Posts a form and returns the JSON response. With NODE_USE_ENV_PROXY, `fetch` and the global agent would
 * send the secret for this loopback endpoint to a proxy.
 * @param {string} url
 * @param {Record<string, string>} form
 */
async function post(url, form) {
  const headers = { "Content-Type": "application/x-www-form-urlencoded" };
  const request = http.request(url, { method: "POST", headers, agent: new http.Agent() });
  const [response] = await once(request.end(String(new URLSearchParams(form))), "response");
  const body = await text(response);
  if (response.statusCode !== 200) {
    throw new Error(`the token endpoint responded with ${response.statusCode}`);
  }
  return JSON.parse(body);
}

/**
 * Returns an `oauthBearerProvider` that keeps its token, and uses it to its end if a renewal fails.
 * Its clock is the process's uptime, which the fake timers of test runners leave running.
 * @param {Record<string, string>} config
 */
function tokenProvider(config) {
  const principal = config["sasl.oauthbearer.client.id"];
  let kept = { value: "", refreshAtS: 0, expiresAtS: 0 };
  /** @type {Promise<void> | undefined} */
  let refreshing;

  async function refresh() {
    const askedAtS = process.uptime();
    const { access_token: value, expires_in: lifetimeS } = await post(
      config["sasl.oauthbearer.token.endpoint.url"],
      {
        grant_type: "client_credentials",
        client_id: principal,
        client_secret: config["sasl.oauthbearer.client.secret"],
      },
    );
    const freshS = Math.min(REFRESH_FACTOR * lifetimeS, lifetimeS - REFRESH_MARGIN_S);
    kept = { value, refreshAtS: askedAtS + freshS, expiresAtS: askedAtS + lifetimeS };
  }

  return async () => {
    if (process.uptime() >= kept.refreshAtS) {
      try {
        await (refreshing ??= refresh().finally(() => (refreshing = undefined)));
      } catch (error) {
        if (process.uptime() >= kept.expiresAtS) throw error;
      }
    }
    // Confluent's client also needs the user, and the token's end in ms since 1970.
    const lifetime = Date.now() + Math.round((kept.expiresAtS - process.uptime()) * 1000);
    return { value: kept.value, principal, lifetime };
  };
}

/**
 * Gives KafkaJS settings a `sasl` with a new provider at each read, so that clients share no token.
 * @template {object} T
 * @param {T} settings
 * @param {Record<string, string>} config
 */
function withTokens(settings, config) {
  return Object.defineProperty(settings, "sasl", {
    configurable: true,
    enumerable: true,
    get: () => ({ mechanism: "oauthbearer", oauthBearerProvider: tokenProvider(config) }),
    set(value) {
      Object.defineProperty(this, "sasl", { value, writable: true });
    },
  });
}

module.exports = { withTokens };
