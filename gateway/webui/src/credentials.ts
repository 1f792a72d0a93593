// Stores the password or `lockstep ui` key in session storage and shares it between open tabs.
// A cookie would be unsafe, because browsers send cookies to every port on a host.
import { Store } from "./store";

/** storageKey separates clusters that a proxy serves under different prefixes. */
const storageKey = `lockstep ${location.pathname}`;
const tabChannel = new BroadcastChannel(storageKey);

export const secret = new Store(sessionStorage.getItem(storageKey) ?? "");

export const isPassword = (text: string) => text.startsWith("lockstep_");

function storeSecret(text: string): void {
  sessionStorage.setItem(storageKey, text);
  secret.set(text);
}

/** setSecret updates the secret in all tabs. An empty string logs them out. */
export function setSecret(text: string): void {
  storeSecret(text);
  tabChannel.postMessage(text);
}

/** randomSecret returns 144 random bits in base64. */
export const randomSecret = () => btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(18))));

// Tabs broadcast a string to set the secret, or null to request it.
tabChannel.onmessage = ({ data }: MessageEvent<string | null>) => {
  if (data !== null) {
    storeSecret(data);
  } else if (secret.value) {
    tabChannel.postMessage(secret.value);
  }
};
if (!secret.value) {
  tabChannel.postMessage(null);
}
