//! How a command calls a running process through its admin API, and prints the answer.

use crate::commands::output::{print_json, printable};
use crate::failure::Failure;
use crate::input::text;
use crate::profiles::{DEFAULT_NAME, Profile, Profiles};
use crate::secrets;
use crate::settings::whole_folders;
use clap::Args;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::endpoint::{EncodedRequest, Endpoint};
use ringfort_control::file;
use ringfort_server::folder::admin_endpoint::AdminEndpoint;
use ringfort_server::folder::admin_token;
use ringfort_server::listen::tls;
use ringfort_server::server::DEFAULT_DATA;
use ringfort_tls::Trust;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Once, OnceLock};
use std::time::Duration;

/// The default admin port of a server or a gateway.
const DEFAULT_ENDPOINT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9001);

const HEADING: &str = "Which store";
/// A profile is a whole connection. Mixing it with these options could send a token to another store than its own.
const REPLACED_BY_PROFILE: [&str; 4] =
    ["admin_endpoint", "admin_token", "admin_token_file", "data"];

/// Whether the variable of an option counts for nothing, because a flag has chosen the store in the other way.
pub(crate) fn is_variable_overridden(id: &str, flags: &[&str]) -> bool {
    match id {
        "profile" => flags.contains(&"admin_endpoint") || flags.contains(&"data"),
        _ => flags.contains(&"profile") && (REPLACED_BY_PROFILE.contains(&id) || id == "ca_file"),
    }
}

/// Whom to ask, and as whom.
#[derive(Args, Clone)]
pub(crate) struct AdminArgs {
    /// The endpoint and token that `ringfort profile create` has saved under this name [default: the profile `default`, if nothing
    /// else names a store]
    #[arg(long, value_name = "NAME", env = "RINGFORT_PROFILE", help_heading = HEADING, conflicts_with_all = REPLACED_BY_PROFILE)]
    profile: Option<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
    // Made once, because the token may come from a pipe.
    #[arg(skip)]
    client: OnceLock<Box<AdminClient>>,
}

/// The parts of a connection, one by one.
#[derive(Args, Clone)]
pub(crate) struct ConnectionArgs {
    /// The admin API of any process of the cluster [default: that of the process in --data, or http://127.0.0.1:9001]
    #[arg(long, env = "RINGFORT_ADMIN_ENDPOINT", help_heading = HEADING)]
    admin_endpoint: Option<String>,
    /// The admin token, or an operator's ACCESS_KEY:SECRET_KEY
    #[arg(long, env = "RINGFORT_ADMIN_TOKEN", help_heading = HEADING, hide_env_values = true)]
    admin_token: Option<String>,
    /// A file that contains the admin token
    #[arg(long, env = "RINGFORT_ADMIN_TOKEN_FILE", help_heading = HEADING)]
    admin_token_file: Option<PathBuf>,
    /// The data folder of a server, or of a node of the control set; it replaces the admin token
    #[arg(long, env = "RINGFORT_DATA", help_heading = HEADING, value_delimiter = ',')]
    data: Vec<PathBuf>,
    /// The certificate authorities to trust for an https:// --admin-endpoint, in PEM [default: the machine's, and that of
    /// --tls-self-signed in --data]
    #[arg(long, env = "RINGFORT_CA_FILE", help_heading = HEADING)]
    ca_file: Option<PathBuf>,
}

impl AdminArgs {
    /// Those of another cluster, on which this one's variables have no bearing.
    pub(crate) fn of_peer(
        admin_endpoint: Option<String>,
        admin_token: Option<String>,
        data: Option<PathBuf>,
        ca_file: Option<PathBuf>,
    ) -> Self {
        Self {
            profile: None,
            connection: ConnectionArgs {
                admin_endpoint,
                admin_token,
                admin_token_file: None,
                data: Vec::from_iter(data),
                ca_file,
            },
            json: false,
            client: OnceLock::new(),
        }
    }

    /// Sends a request, and returns the response.
    pub(crate) fn call<E>(&self, endpoint: E) -> impl Future<Output = Result<E::Response, Failure>>
    where
        E: Endpoint<Response: DeserializeOwned>,
    {
        self.call_encoded(endpoint.encode(), E::TIMEOUT, Failure::from)
    }

    /// The same for the commands that fail as [`strict`] says.
    pub(crate) fn call_strict<E>(
        &self,
        endpoint: E,
    ) -> impl Future<Output = Result<E::Response, Failure>>
    where
        E: Endpoint<Response: DeserializeOwned>,
    {
        self.call_encoded(endpoint.encode(), E::TIMEOUT, strict)
    }

    async fn call_encoded<T: DeserializeOwned>(
        &self,
        request: serde_json::Result<EncodedRequest>,
        timeout: Duration,
        to_failure: fn(AdminError) -> Failure,
    ) -> Result<T, Failure> {
        let response = self.client()?.call_encoded(request, timeout).await;
        response.map_err(to_failure)
    }

    /// Answers in JSON, or lets `render` print the value for people.
    pub(crate) fn print<T: Serialize>(
        &self,
        value: T,
        render: impl FnOnce(T),
    ) -> Result<(), Failure> {
        if self.json {
            return print_json(&value);
        }
        render(value);
        Ok(())
    }

    /// The client, for a command that waits, or that tells one refusal from another.
    pub(crate) fn client(&self) -> Result<AdminClient, Failure> {
        if let Some(host) = crate::embedded::host() {
            return Ok(host.client());
        }
        if let Some(client) = self.client.get() {
            return Ok(AdminClient::clone(client));
        }
        let client = self.new_client()?.warning(|text| {
            static WARNED: Once = Once::new();
            WARNED.call_once(|| errln!("warning: {}", printable(text)));
        });
        self.client.get_or_init(|| Box::new(client.clone()));
        Ok(client)
    }

    fn new_client(&self) -> Result<AdminClient, Failure> {
        let Some(profile) = self.chosen_profile()? else {
            return self.connection.client();
        };
        match self.connection.ca_file {
            Some(_) => Ok(profile.client()?.trusting(self.connection.trust()?)),
            None => profile.client(),
        }
    }

    /// The store's local data folder, and the token that this command uses.
    pub(crate) fn folder_and_token(&self) -> Result<(PathBuf, String), Failure> {
        let data = self.connection.data().ok_or_else(|| {
            Failure::usage(
                "give --data with the folder of a server, or of a node of the control set",
            )
        })?;
        Ok((data, self.connection.bearer()?))
    }

    /// The name of the profile that [`Self::client`] uses, if any.
    pub(crate) fn profile_name(&self) -> Result<Option<&str>, Failure> {
        let name = self.profile.as_deref().unwrap_or(DEFAULT_NAME);
        Ok(self.chosen_profile()?.map(|_| name))
    }

    fn chosen_profile(&self) -> Result<Option<Profile>, Failure> {
        match (&self.profile, Profiles::find()) {
            (Some(name), _) => Profiles::of_user()?.require(name).map(Some),
            (None, Some(profiles)) if !self.connection.names_store() => profiles.read(DEFAULT_NAME),
            (None, _) => Ok(None),
        }
    }
}

/// Takes a request that the server finds invalid for a mistake in the command line, which has its own exit code.
pub(super) fn strict(error: AdminError) -> Failure {
    match error {
        AdminError::Refused {
            status: 400,
            problem,
        } => Failure {
            steps: problem.steps,
            ..Failure::usage(printable(&problem.message))
        },
        error => error.into(),
    }
}

impl ConnectionArgs {
    /// Copies what the options name, so that the profile outlasts their files.
    pub(crate) fn to_profile(&self) -> Result<Profile, Failure> {
        let (token, url) = (self.bearer()?, self.url(self.local_endpoint().as_ref()));
        let made = self.data().map(|data| tls::authority_path(&data));
        let ca_file = self.ca_file.clone().or(made.filter(|it| it.exists()));
        let ca_file = ca_file.filter(|_| url.starts_with("https:"));
        let ca_pem = ca_file.map(|path| text::read("certificate", &path));
        Ok(Profile::new(url, token, ca_pem.transpose()?))
    }

    /// A server that was started in this folder counts, so that the commands which it advises reach it.
    fn names_store(&self) -> bool {
        self.admin_endpoint.is_some()
            || self.admin_token.is_some()
            || self.admin_token_file.is_some()
            || !self.data.is_empty()
            || self.data().is_some()
            || Path::new(DEFAULT_DATA).exists()
    }

    fn client(&self) -> Result<AdminClient, Failure> {
        let token = self.bearer()?;
        let local = self.local_endpoint();
        let client = AdminClient::new(&self.url(local.as_ref()), &token).map_err(Failure::usage)?;
        if !client.is_secure() {
            return Ok(client);
        }
        let trust = local.map_or_else(|| self.trust(), |local| local.trust())?;
        Ok(client.trusting(trust))
    }

    fn url(&self, local: Option<&AdminEndpoint>) -> String {
        let url = self
            .admin_endpoint
            .clone()
            .or(local.map(AdminEndpoint::url));
        url.unwrap_or_else(|| format!("http://{DEFAULT_ENDPOINT}"))
    }

    fn bearer(&self) -> Result<String, Failure> {
        let token = self.token()?;
        // Plain quotes may be part of a token that an older release stored, so the server decides about those.
        Ok(match token.is_ascii() {
            true => token,
            false => text::unquote(&token).to_owned(),
        })
    }

    /// Without `--admin-endpoint`, that of `--data`, or of the default folder if the token comes from there.
    fn local_endpoint(&self) -> Option<AdminEndpoint> {
        let has_token = self.admin_token.is_some() || self.admin_token_file.is_some();
        let data = self.data().or((!has_token).then(|| DEFAULT_DATA.into()));
        AdminEndpoint::of_folder(
            &data.filter(|_| self.admin_endpoint.is_none())?,
            DEFAULT_ENDPOINT,
        )
    }

    /// The folder with the token: the first one of a store.
    fn data(&self) -> Option<PathBuf> {
        ringfort_server::server::folder_for_commands(&whole_folders(&self.data))
    }

    fn trust(&self) -> Result<Trust, Failure> {
        if let Some(path) = &self.ca_file {
            let pem = file::read(path).map_err(Failure::start)?;
            let pem =
                pem.ok_or_else(|| Failure::usage(format!("there is no file {}", path.display())))?;
            return Trust::only(&pem)
                .map_err(|unfit| Failure::usage(format!("{} {unfit}", path.display())));
        }
        let data = self.data();
        let data = data.as_deref().unwrap_or(Path::new(DEFAULT_DATA));
        let made = file::read(&tls::authority_path(data)).map_err(Failure::start)?;
        Trust::system_and(made.as_deref()).map_err(|_| {
            Failure::usage("this machine trusts no certificate authority: name one with --ca-file")
        })
    }

    fn token(&self) -> Result<String, Failure> {
        let is_empty = |token: &str| text::unquote(token).is_empty();
        let token = self.admin_token.as_deref();
        let token = token.filter(|token| self.admin_token_file.is_none() || !is_empty(token));
        match (token, &self.admin_token_file) {
            (Some(_), Some(_)) => Err(Failure::usage(
                "give either --admin-token or --admin-token-file, not both",
            )),
            (Some(token), None) if is_empty(token) => Err(Failure::usage(
                "--admin-token (RINGFORT_ADMIN_TOKEN) is empty: give the token, or leave it out",
            )),
            (Some(token), None) => Ok(text::trim(token).to_owned()),
            (None, Some(path)) => secrets::read_line(path),
            (None, None) => match self.data() {
                Some(data) => admin_token::of_folder(&data),
                // Where `ringfort server` keeps it, if it was started here.
                None => admin_token::of_folder(DEFAULT_DATA.as_ref()).map_err(|_| {
                    Failure::usage(
                        "no admin token: give --admin-token (or RINGFORT_ADMIN_TOKEN), or --data with the folder of a server \
                         or of a node of the control set. `ringfort profile create` saves them for later commands",
                    )
                }),
            },
        }
    }
}
