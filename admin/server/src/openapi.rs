//! The API's descriptions of itself, generated from the tables that route requests.

use crate::AdminState;
use crate::auth::checks::CSRF_HEADER;
use crate::auth::rule::Rule;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::route_table::RouteTable;
use ringfort_access::query_api::Action;
use ringfort_access::{iam, sts};
use ringfort_admin_api::endpoints;
use ringfort_admin_api::message::Problem;
use ringfort_s3::configuration::Configuration;
use ringfort_s3::operation::Operation;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::{PartialSchema as _, ToSchema};

/// The operations that the S3 port answers, by AWS's names.
#[derive(Serialize, ToSchema)]
pub(crate) struct Operations {
    s3: Vec<&'static str>,
    iam: Vec<&'static str>,
    sts: Vec<&'static str>,
}

endpoints! {
    /// Lists the operations of S3, IAM and STS.
    pub(crate) GetOperations: GET "/admin/v1/operations",
        response: Operations;
}

pub(crate) async fn operations(
    _: AdminState,
    _: Caller,
    _: GetOperations,
) -> Result<Operations, ApiError> {
    let names = |actions: &[Action]| actions.iter().map(|action| action.0).collect();
    let settings = Configuration::all()
        .iter()
        .flat_map(|setting| [Some(setting.operation), setting.put, setting.delete]);
    Ok(Operations {
        s3: Operation::served()
            .map(Operation::name)
            .chain(settings.flatten())
            .collect(),
        iam: names(iam::ACTIONS),
        sts: names(sts::ACTIONS),
    })
}

pub(crate) fn document(table: RouteTable) -> Value {
    let (mut paths, mut schemas) = (json!({}), json!({ "Problem": Problem::schema() }));
    for route in table.0 {
        let (route_schemas, route_paths, _) = route.handler;
        for (name, schema) in route_schemas {
            schemas[name] = json!(schema);
        }
        for (path, item) in route_paths.paths {
            for (method, operation) in json!(item).as_object().into_iter().flatten() {
                paths[&path][method] = complete(operation.clone(), method, &path, route.rule);
            }
        }
    }
    let session = format!(
        "The cookie from `POST /admin/v1/session`. Changes also need the header `{CSRF_HEADER}`."
    );
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Ringfort admin API",
            "version": "1",
            "description": "`x-right` is the right that admits an operator. `x-also` says who is admitted without it.",
        },
        "security": [{ "bearer": [] }, { "session": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": { "Problem": {
                "description": "An error.",
                "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Problem" } } },
            } },
            "securitySchemes": {
                "bearer": { "type": "http", "scheme": "bearer", "description": "The admin token, or `ACCESS_KEY:SECRET_KEY`." },
                "session": { "type": "apiKey", "in": "cookie", "name": "ringfort-session-CLUSTER", "description": session },
            },
        },
    })
}

/// Adds what follows from the route's path and rule, so that handlers need not repeat it.
fn complete(mut operation: Value, method: &str, path: &str, rule: Rule) -> Value {
    let name = path
        .trim_start_matches("/admin/v1")
        .replace(['{', '}'], "")
        .replace(['/', '-', '.'], "_");
    operation["operationId"] = json!(format!("{method}{name}"));
    for (_, response) in operation["responses"].as_object_mut().into_iter().flatten() {
        // OpenAPI 3.1 requires one.
        if response["description"].is_null() {
            response["description"] = json!("The result.");
        }
    }
    operation["responses"]["default"] = json!({ "$ref": "#/components/responses/Problem" });
    operation["x-also"] = json!(rule.others());
    if let Some(right) = rule.right() {
        operation["x-right"] = json!(right.action());
    }
    if rule == Rule::Public {
        operation["security"] = json!([]);
    }
    let declared = operation["parameters"].as_array().into_iter().flatten();
    let parameters: Vec<Value> = path
        .split('/')
        .filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'))
        .map(|name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }))
        .chain(declared.filter(|parameter| parameter["in"] != "path").cloned())
        .collect();
    if !parameters.is_empty() {
        operation["parameters"] = parameters.into();
    }
    operation
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::{self, DOCUMENT};

    #[test]
    #[allow(
        clippy::disallowed_methods,
        reason = "the file belongs to the repository"
    )]
    fn the_committed_description_is_current() {
        let path = "../openapi.json";
        if std::env::var_os("RINGFORT_UPDATE_OPENAPI").is_some() {
            std::fs::write(path, format!("{:#}\n", *DOCUMENT)).unwrap();
        }
        let committed: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        assert!(
            committed == *DOCUMENT,
            "admin/openapi.json is stale: run this test with RINGFORT_UPDATE_OPENAPI=1"
        );
    }

    #[test]
    fn every_schema_has_one_definition() {
        let schemas = &DOCUMENT["components"]["schemas"];
        for (name, schema) in routes::table()
            .0
            .into_iter()
            .flat_map(|route| route.handler.0)
        {
            assert_eq!(schemas[&name], json!(schema), "two types are called {name}");
        }
        for reference in DOCUMENT.to_string().split("#/components/schemas/").skip(1) {
            let name = reference.split('"').next().unwrap();
            assert!(schemas[name].is_object(), "{name} is not defined");
        }
    }
}
