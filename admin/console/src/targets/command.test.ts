import { expect, test } from "vitest";
import { targetCommand } from "./command";

test.each(["https://h/secret", "https://h?t=secret", "amqp://u:secret@h/v", "u:secret@h", "h/secret"])(
  "the command does not show %s",
  (url) => expect(targetCommand("t", url, {})).toBe("RINGFORT_TARGET_URL_FILE=URL_FILE ringfort target create t"),
);

test.each(["http://h:80", "kafka+tls://a:1,b:2", "amqps://h/vhost"])("the command shows %s", (url) =>
  expect(targetCommand("t", url, {})).toBe(`ringfort target create t ${url}`),
);
