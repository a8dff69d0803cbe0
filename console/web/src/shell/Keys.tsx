// The keyboard, and the dialogs that it opens.
import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { link, setQuery } from "../router";
import { Dialog } from "../ui/Dialog";
import { Fact, Facts } from "../ui/Layout";
import { shortcuts } from "./preferences";
import { Search } from "./Search";
import { stepInTime } from "./TimeSlider";

/** Each section has a key that follows `g`. */
export const SECTIONS = [
  { title: "Fleet", path: [], key: "f" },
  { title: "Clusters", path: ["clusters"], key: "c" },
  { title: "Applications", path: ["apps"], key: "a" },
  { title: "Sources", path: ["sources"], key: "s" },
  { title: "Actors", path: ["actors"], key: "t" },
  { title: "Learning", path: ["learning"], key: "l" },
  { title: "Events", path: ["events"], key: "e" },
];

const dialog = signal<"search" | "keys" | undefined>(undefined);

export function openDialog(name: typeof dialog.value): void {
  dialog.value = name;
}

addEventListener("hashchange", () => openDialog(undefined));

const KEYS = [
  { key: "/", effect: "Search", act: () => openDialog("search") },
  { key: "[", effect: "Go back to before the previous change", act: () => stepInTime("back") },
  { key: "]", effect: "Go on to the next change", act: () => stepInTime("forward") },
  { key: "n", effect: "Return to now", act: () => setQuery({ at: undefined }) },
  { key: "?", effect: "Show these keys", act: () => openDialog("keys") },
];

function isTyping(target: EventTarget | null): boolean {
  return (
    target instanceof Element && target.closest("input:not([type=range]), select, textarea, dialog") !== null
  );
}

function listenToKeys(): () => void {
  let previous = "";
  const press = (event: KeyboardEvent) => {
    // Many layouts need AltGr for brackets, which Windows reports as Control and Alt.
    const isCommand = event.metaKey || (event.ctrlKey && !event.getModifierState("AltGraph"));
    if (isCommand || shortcuts.peek() === "off" || isTyping(event.target)) return;
    const section = previous === "g" ? SECTIONS.find(({ key }) => key === event.key) : undefined;
    const act = KEYS.find(({ key }) => key === event.key)?.act;
    previous = event.key;
    if (section !== undefined) location.hash = link(section.path);
    else if (act !== undefined) act();
    else return;
    event.preventDefault();
  };
  addEventListener("keydown", press);
  return () => removeEventListener("keydown", press);
}

function KeyList({ onClose }: { onClose: () => void }) {
  const toggle = () => {
    shortcuts.value = shortcuts.value === "off" ? undefined : "off";
  };
  return (
    <Dialog title="Keys" onClose={onClose}>
      <div class="key-list">
        <Facts>
          {KEYS.map(({ key, effect }) => (
            <Fact key={key} name={effect}>
              <kbd>{key}</kbd>
            </Fact>
          ))}
          {SECTIONS.map(({ key, title }) => (
            <Fact key={key} name={title}>
              <kbd>g</kbd> then <kbd>{key}</kbd>
            </Fact>
          ))}
        </Facts>
      </div>
      <div class="buttons">
        <label class="field">
          <input type="checkbox" checked={shortcuts.value !== "off"} onChange={toggle} />
          <span>Use these keys</span>
        </label>
        <button type="button" onClick={onClose}>
          Close
        </button>
      </div>
    </Dialog>
  );
}

export function Keys() {
  useEffect(listenToKeys, []);
  const close = () => openDialog(undefined);
  if (dialog.value === "search") return <Search onClose={close} />;
  return dialog.value === "keys" ? <KeyList onClose={close} /> : null;
}
