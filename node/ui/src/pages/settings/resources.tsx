/** A card that lists things with a name, and creates, changes and deletes them. All pages of Settings have one. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { getPages, send } from "../../api/client";
import { Confirm } from "../../form/form";
import { useLoad } from "../../load";
import type { Scope } from "../../state";
import { Button } from "../../ui/controls";
import { Card, Empty, Show } from "../../ui/layout";
import { Menu } from "../../ui/overlays";
import { type Column, Table } from "../../ui/table";
import { toast } from "../../ui/toasts";

/** The properties of the dialog that changes `item`. Without an item, it creates one. */
export interface EditProps<T> {
  item: T | undefined;
  /** Loads `item` again. `undefined` without an item. */
  loadStored?: () => Promise<T | undefined>;
  onSaved: () => Promise<void>;
  onClose: () => void;
}

interface ResourcesProps<T> {
  title: string;
  /** What they are for, in a sentence or two. */
  about: string;
  /** The words before the name of one, such as `secret`. */
  unit: string;
  /** The label of the button that creates one. */
  add?: string;
  path: string;
  /** The scope that a change needs. */
  needs: Scope;
  columns: Column<T>[];
  nameOf: (item: T) => string;
  /** The label of the action that opens the dialog. */
  edit?: string;
  Dialog: (props: EditProps<T>) => ComponentChildren;
  canChange?: (item: T) => boolean;
  /** Returns the path that deletes an item, and the effect of that. `undefined` if it cannot be deleted. */
  removal: (item: T) => { path: string; effect: string; etag?: string | null } | undefined;
}

const MAX_PAGES = 10;

export function Resources<T>(props: ResourcesProps<T>) {
  const { title, about, unit, path, needs, columns, nameOf, edit = "Edit", Dialog, canChange, removal } = props;
  const list = useLoad(path, (signal) => getPages<T>(path, {}, signal, MAX_PAGES), 10_000);
  const [edited, setEdited] = useState<{ item?: T }>();
  const [removed, setRemoved] = useState<T>();
  const remove = removed && removal(removed);
  const loaderOf = (item: T) => async () =>
    (await getPages<T>(path, {}, undefined, MAX_PAGES)).items.find((one) => nameOf(one) === nameOf(item));
  const menu = (item: T) =>
    (canChange?.(item) ?? true) && (
      <Menu
        label={`Actions for ${nameOf(item)}`}
        items={[
          { label: `${edit} …`, icon: "edit", needs, onSelect: () => setEdited({ item }) },
          {
            label: "Delete …",
            icon: "trash",
            danger: true,
            needs,
            disabled: !removal(item),
            onSelect: () => setRemoved(item),
          },
        ]}
      />
    );
  const create = (
    <Button icon="plus" needs={needs} onClick={() => setEdited({})}>
      {props.add ?? `New ${unit}`}
    </Button>
  );
  return (
    <Card title={title} actions={create}>
      <p class="about">{about}</p>
      <Show of={list}>
        {({ items }) => (
          <Table label={title} items={items} keyOf={nameOf} columns={[...columns, { title: "", cell: menu }]}>
            <Empty title={`No ${title.toLowerCase()}`} />
          </Table>
        )}
      </Show>
      {edited && (
        <Dialog
          item={edited.item}
          loadStored={edited.item && loaderOf(edited.item)}
          onSaved={list.reload}
          onClose={() => setEdited(undefined)}
        />
      )}
      {remove && (
        <Confirm
          title={`Delete ${unit} ${nameOf(removed)}?`}
          confirm="Delete"
          danger
          onClose={() => setRemoved(undefined)}
          action={async () => {
            await send("DELETE", remove.path, { headers: remove.etag ? { "If-Match": remove.etag } : {} });
            toast(`Deleted ${unit} ${nameOf(removed)}`);
            await list.reload();
          }}
        >
          <p>{remove.effect}</p>
        </Confirm>
      )}
    </Card>
  );
}
