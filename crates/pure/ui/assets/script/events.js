// @ts-check
// A server-sent events client. `EventSource` cannot send the token in a header.

import { authFetch } from "./session.js";

/**
 * Yields events until the server closes the stream. Throws the HTTP status on an error response.
 * @param {string} url
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<{ name: string, data: string }>}
 */
export async function* events(url, signal) {
  const response = await authFetch(url, { signal });
  if (!response.ok || !response.body) throw response.status;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let text = ""; ; ) {
    const { value, done } = await reader.read();
    if (done) return;
    const chunks = (text + value).split("\n\n");
    text = chunks.pop() ?? "";
    for (const event of chunks) {
      const [name, ...data] = event.split("\n");
      yield { name: name.slice("event: ".length), data: data.map((line) => line.slice("data: ".length)).join("\n") };
    }
  }
}
