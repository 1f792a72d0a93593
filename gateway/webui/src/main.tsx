import { options, render } from "preact";
import { App } from "./app";
import { escapeControlChars } from "./format";

// Names, labels and values are untrusted. Preact already prevents markup injection, and this hook
// escapes control characters in every text node so that individual views do not have to.
const previousHook = options.vnode;
options.vnode = (node) => {
  const text: { props: unknown } = node; // a text node stores its string in props
  if (typeof text.props === "string") {
    text.props = escapeControlChars(text.props);
  }
  previousHook?.(node);
};

render(<App />, document.getElementById("app")!);
