import { useQuery } from "@tanstack/react-query";
import { useEffect } from "react";
import { useRoute } from "../lib/route";
import { SignInPage } from "../session/SignInPage";
import { getSession, SessionContext } from "../session/session";
import { DialogHost } from "../ui/Dialog";
import { Loaded } from "../ui/states";
import { ToastHost } from "../ui/Toast";
import { clearUploads } from "../uploads/queue";
import { UploadPanel } from "../uploads/UploadPanel";
import { Brand } from "./Brand";
import { ErrorBoundary } from "./ErrorBoundary";
import { Routes } from "./Routes";
import { Sidebar } from "./Sidebar";

export function App() {
  const session = useQuery({ queryKey: ["session"], queryFn: getSession });
  if (session.data === null) return <SignInPage />;
  if (!session.data)
    return (
      <main className="sign-in stack">
        <Brand />
        <Loaded query={session}>{() => null}</Loaded>
      </main>
    );
  return (
    <SessionContext key={session.data.arn} value={session.data}>
      <Shell />
    </SessionContext>
  );
}

function Shell() {
  const { path } = useRoute();
  // Uploads must not continue as whoever signs in next.
  useEffect(() => () => void clearUploads(), []);
  return (
    <div className="shell">
      <Sidebar />
      <main>
        <ErrorBoundary key={path.slice(0, 2).join("/")}>
          <Routes />
        </ErrorBoundary>
      </main>
      <UploadPanel />
      <DialogHost />
      <ToastHost />
    </div>
  );
}
