// The secret that requests carry: a password, or a key of `lockstep ui`. It lasts as long as its tab, and open tabs share it.
// It is not a cookie, because browsers send a host's cookies to all of its ports.
import { Store } from "./store";

/** scope separates clusters that a proxy serves under different prefixes. */
const scope = `lockstep ${location.pathname}`;
const tabs = new BroadcastChannel(scope);

export const secret = new Store(sessionStorage.getItem(scope) ?? "");

export const isPassword = (text: string) => text.startsWith("lockstep_");

function keep(text: string): void {
  sessionStorage.setItem(scope, text);
  secret.set(text);
}

/** setSecret logs all tabs in, or out if the text is empty. */
export function setSecret(text: string): void {
  keep(text);
  tabs.postMessage(text);
}

/** randomSecret returns 144 random bits in base64. */
export const randomSecret = () => btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(18))));

// A string is the new secret, and null asks for the current one.
tabs.onmessage = ({ data }: MessageEvent<string | null>) => {
  if (data !== null) {
    keep(data);
  } else if (secret.value) {
    tabs.postMessage(secret.value);
  }
};
if (!secret.value) {
  tabs.postMessage(null);
}
