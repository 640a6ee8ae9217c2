import { ArrowDown, ArrowUp, ChevronLeft, ChevronRight, SearchX } from "lucide-react";
import { type ReactNode, useState } from "react";
import { ActionMenu, Button, type MenuActions } from "./Button";
import { Search } from "./fields";
import { Empty } from "./states";

export interface Column<T> {
  title: string;
  cell: (row: T) => ReactNode;
  /** Shown instead of the title. */
  header?: ReactNode;
  kind?: "number" | "controls";
  isWideOnly?: boolean;
  /** Makes the title a button. `direction` is set on the column that orders the rows. */
  sort?: { direction?: "ascending" | "descending"; onPress: () => void };
}

interface Props<T> {
  label: string;
  rows: T[];
  rowKey: (row: T) => string;
  columns: (Column<T> | false)[];
  /** Adds a last column with each row's menu. */
  menu?: false | ((row: T) => MenuActions);
  /** What the label of a menu calls its row, if not by its key. */
  rowName?: (row: T) => string;
}

export function Table<T>({ label, rows, rowKey, columns, menu, rowName = rowKey }: Props<T>) {
  const shown = columns.filter((column) => column !== false);
  if (menu) {
    const cell = (row: T) => <ActionMenu label={`Actions for ${rowName(row)}`} actions={menu(row)} />;
    shown.push({ title: "Actions", kind: "controls", cell });
  }
  const classOf = (column: Column<T>) => `${column.kind ?? ""} ${column.isWideOnly ? "wide-only" : ""}`;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: a keyboard must be able to scroll a wide table
    <div className="table" tabIndex={0}>
      <table aria-label={label}>
        <thead>
          <tr>
            {shown.map((column) => (
              <th key={column.title} className={classOf(column)} aria-sort={column.sort?.direction}>
                {column.header ?? <ColumnTitle column={column} />}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              {shown.map((column) => (
                <td key={column.title} className={classOf(column)}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function ColumnTitle<T>({ column: { title, kind, sort } }: { column: Column<T> }) {
  if (!sort) return <span className={kind === "controls" ? "visually-hidden" : ""}>{title}</span>;
  return (
    <button type="button" className="sort" onClick={sort.onPress}>
      {title}
      {sort.direction && (sort.direction === "ascending" ? <ArrowUp /> : <ArrowDown />)}
    </button>
  );
}

const PAGE_ROWS = 50;
/** A shorter list is read at a glance. */
const FILTER_FROM_ROWS = 8;

/** A list that is loaded whole, with a filter on `rowKey` and pages. */
export function FilteredTable<T>({ rows, empty, ...table }: Props<T> & { empty: ReactNode }) {
  const [filter, setFilter] = useState("");
  const [offset, setOffset] = useState(0);
  if (rows.length === 0) return empty;
  const matches = rows.filter((row) => table.rowKey(row).toLowerCase().includes(filter.toLowerCase()));
  const start = offset < matches.length ? offset : 0;
  const end = start + PAGE_ROWS;
  return (
    <>
      {(rows.length >= FILTER_FROM_ROWS || filter) && (
        <div className="row">
          <Search
            label={`Filter ${table.label.toLowerCase()}`}
            value={filter}
            onChange={(text) => {
              setFilter(text);
              setOffset(0);
            }}
          />
        </div>
      )}
      {matches.length > 0 ? (
        <Table {...table} rows={matches.slice(start, end)} />
      ) : (
        <Empty icon={SearchX} title="No matches">
          No name contains “{filter}”.
        </Empty>
      )}
      <Pager
        onPrevious={start > 0 && (() => setOffset(start - PAGE_ROWS))}
        onNext={end < matches.length && (() => setOffset(end))}
      />
    </>
  );
}

export function Pager({
  onPrevious,
  onNext,
  previous = "Previous",
}: {
  onPrevious: false | (() => void);
  onNext: false | (() => void);
  previous?: string;
}) {
  if (!onPrevious && !onNext) return null;
  return (
    <div className="row end">
      <Button icon={ChevronLeft} isDisabled={!onPrevious} onPress={onPrevious || undefined}>
        {previous}
      </Button>
      <Button isDisabled={!onNext} onPress={onNext || undefined}>
        Next
        <ChevronRight />
      </Button>
    </div>
  );
}
