import { Component, type ReactNode } from "react";
import { Page } from "../ui/layout";
import { Failure } from "../ui/states";

/** Only a reload helps: browsers remember a failed import, and an upgrade renames the files. */
export class PageNotLoaded extends Error {
  message = "This page could not be loaded. The server may be down, or have been upgraded.";
}

/** Keeps the navigation and running uploads alive if a view crashes. */
export class ErrorBoundary extends Component<{ children: ReactNode }> {
  state: { error?: Error } = {};

  static getDerivedStateFromError(error: Error) {
    return { error };
  }

  render() {
    if (!this.state.error) return this.props.children;
    return (
      <Page title="This view failed">
        <Failure
          error={this.state.error}
          onRetry={() =>
            this.state.error instanceof PageNotLoaded ? location.reload() : this.setState({ error: undefined })
          }
        />
      </Page>
    );
  }
}
