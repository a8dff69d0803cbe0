// The pins of an application's tags. Its intents have them, and so a viewer needs no manifest.
import type { IntentView } from "../../api/schema";

const FIELD = "image ";
/** The length of `sha256:` and twelve digits, as other tools shorten a digest. */
const SHORT_LENGTH = 19;

export function pinsOf(intents: IntentView[]) {
  return intents
    .filter(({ field }) => field.startsWith(FIELD))
    .map(({ field, value, effect }) => ({
      image: field.slice(FIELD.length),
      digest: value,
      short: value.slice(0, SHORT_LENGTH),
      effect,
    }));
}
