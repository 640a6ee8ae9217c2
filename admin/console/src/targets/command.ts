import { type Flags, ringfort } from "../lib/command";

/** A webhook's path and query are often its secret, and so is a login. Such an address goes into a file. */
export function targetCommand(name: string, url: string, flags: Flags) {
  const isPlain = /^(\w+:\/\/[^/?#@]*\/?|(kafka|nats|amqp)[\w+]*:\/\/[^?#@]*|\w*:?\/?)$/i.test(url);
  return isPlain
    ? ringfort("target create", [name, url || "URL"], flags)
    : `RINGFORT_TARGET_URL_FILE=URL_FILE ${ringfort("target create", [name], flags)}`;
}
