const STEPS = [
  ["Connect", "Give its address and root key."],
  ["Dry run", "See what fits, and what cannot come along."],
  ["Copy", "Clients keep using the old store."],
  ["Switch", "Stop the writers, copy the rest, and open."],
] as const;

/** `current` counts from 0, and is past the last step once all are done. */
export function Steps({ current }: { current: number }) {
  return (
    <ol className="steps" aria-label="Steps">
      {STEPS.map(([title, text], index) => (
        <li key={title} data-done={index < current} aria-current={index === current ? "step" : undefined}>
          <strong>{title}</strong>
          <small>{text}</small>
        </li>
      ))}
    </ol>
  );
}
