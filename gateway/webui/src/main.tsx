import { options, render } from "preact";
import { App } from "./app";
import { escape } from "./format";

// Strangers choose names, labels and values. Preact never reads text as markup, and this hook keeps text from hiding or reordering its
// neighbours. No view has to think of either.
const next = options.vnode;
options.vnode = (node) => {
  const text: { props: unknown } = node; // the props of a text node are its string
  if (typeof text.props === "string") {
    text.props = escape(text.props);
  }
  next?.(node);
};

render(<App />, document.getElementById("app")!);
