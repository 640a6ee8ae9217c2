import { useState } from "react";
import { Tab, TabList, TabPanel, Tabs } from "react-aria-components";
import { usePlaces } from "../buckets/permissions";
import { s3Endpoint, useSession } from "../session/session";
import { Field } from "../ui/fields";
import { Page } from "../ui/layout";
import { Snippet } from "../ui/Snippet";
import { type Connection, clientLines } from "./clientLines";

export function ConnectPage() {
  const session = useSession();
  const [endpoint, setEndpoint] = useState(s3Endpoint(session));
  const [id, setId] = useState((session.kind === "key" && session.access_key) || "");
  const place = usePlaces().data?.places[0];
  return (
    <Page title="Connect" summary="Any S3 client works. Copy the lines, and fill in your secret key.">
      <div className="card stack">
        <div className="fields">
          <Field label="S3 endpoint" value={endpoint} onChange={setEndpoint} />
          <Field label="Access key ID" value={id} onChange={setId} />
        </div>
        <ClientSetup
          endpoint={endpoint}
          region={session.region}
          id={id || "YOUR-ACCESS-KEY"}
          place={place}
          secret="YOUR-SECRET-KEY"
        />
      </div>
    </Page>
  );
}

export function ClientSetup(connection: Connection) {
  const clients = Object.entries(clientLines({ ...connection, endpoint: connection.endpoint || "YOUR-S3-ENDPOINT" }));
  return (
    <Tabs className="stack">
      <TabList className="tabs" aria-label="Client">
        {clients.map(([name]) => (
          <Tab key={name} id={name}>
            {name}
          </Tab>
        ))}
      </TabList>
      {clients.map(([name, lines]) => (
        <TabPanel key={name} id={name}>
          <Snippet label={`lines for ${name}`} text={lines} />
        </TabPanel>
      ))}
    </Tabs>
  );
}
