import { useQuery } from "@tanstack/react-query";
import { useEffect, useState } from "react";
import { useRoute } from "../lib/route";
import { SignInPage } from "../session/SignInPage";
import { followOtherTabs, getSession, identityOf, SessionContext } from "../session/session";
import { TaskPanel } from "../tasks/TaskViews";
import { DialogHost } from "../ui/Dialog";
import { Loading } from "../ui/states";
import { ToastHost } from "../ui/Toast";
import { UploadPanel } from "../uploads/UploadPanel";
import { Brand } from "./Brand";
import { ErrorBoundary } from "./ErrorBoundary";
import { Routes } from "./Routes";
import { Sidebar } from "./Sidebar";
import { DroppedWork, useUnfinishedWork, useWorkGuards } from "./work";

export function App() {
  const session = useQuery({ queryKey: ["session"], queryFn: getSession });
  const unfinished = useUnfinishedWork();
  useWorkGuards(session.data);
  useEffect(followOtherTabs, []);
  // A query forgets its error while it tries again, and the form must not vanish meanwhile.
  const [lastError, setLastError] = useState(session.error);
  if (session.error && session.error !== lastError) setLastError(session.error);

  if (session.data)
    return (
      <SessionContext key={identityOf(session.data)} value={session.data}>
        <Shell />
      </SessionContext>
    );
  if (session.data === null) return <SignInPage unfinished={unfinished} />;
  if (lastError) return <SignInPage unfinished={unfinished} sessionError={lastError} />;
  return (
    <main className="sign-in stack">
      <Brand />
      <Loading />
    </main>
  );
}

function Shell() {
  const { path } = useRoute();
  return (
    <div className="shell">
      <Sidebar />
      <main>
        <ErrorBoundary key={path.slice(0, 2).join("/")}>
          <Routes />
        </ErrorBoundary>
      </main>
      <div className="activity stack tight">
        <DroppedWork />
        <TaskPanel />
        <UploadPanel />
      </div>
      <DialogHost />
      <ToastHost />
    </div>
  );
}
