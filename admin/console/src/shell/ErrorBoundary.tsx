import { Component, type ReactNode } from "react";
import { Page } from "../ui/layout";
import { Failure } from "../ui/states";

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
        <Failure error={this.state.error} onRetry={() => this.setState({ error: undefined })} />
      </Page>
    );
  }
}
